//! Fuzz target: command lines of x2gobroker-ssh.
//!
//! x2gobroker-ssh parses `SSH_ORIGINAL_COMMAND` itself, without a shell. The result must be the
//! same as for separate arguments.
#![no_main]

use broker::cli::ssh::Command;
use libfuzzer_sys::arbitrary::{self, Arbitrary};
use libfuzzer_sys::fuzz_target;

#[derive(Arbitrary, Debug)]
enum Input {
    /// Command-line arguments of the program.
    Words(Vec<String>),
    /// Arguments set by the administrator, and the command line that an SSH client sends.
    Original(Vec<String>, String),
    /// A call of X2Go Client with these values.
    Call {
        values: Vec<(u8, String)>,
        framed: bool,
    },
}

const UUID: &str = "832d4325-b16c-4d38-a7e4-b1ef5aea707b";
const NAMES: [&str; 16] = [
    "--task",
    "--user",
    "--login",
    "--authid",
    "--sid",
    "--backend",
    "--event",
    "--server",
    "--client",
    "--cmd",
    "--display",
    "--start",
    "--elapsed",
    "--newpass",
    "--profile-id",
    "-C",
];

fuzz_target!(|input: Input| match input {
    Input::Words(words) => {
        let _ = Command::read(&words, None);
    }
    Input::Original(words, original) => {
        if let Ok(Command::Ask {
            frame: Some(frame), ..
        }) = Command::read(&words, Some(&original))
        {
            // The only client text in the output must be the two requested marker lines.
            assert!(frame.iter().all(|line| original.contains(line)));
        }
    }
    Input::Call { values, framed } => call(&values, framed),
});

/// Checks that separate arguments and a quoted command line give the same options.
fn call(values: &[(u8, String)], framed: bool) {
    let words = values.iter().flat_map(|(name, value)| {
        let name = NAMES[usize::from(*name) % NAMES.len()];
        [name.to_owned(), value.clone()]
    });
    let words: Vec<String> = words.collect();
    let quote = |word: &String| format!("'{}'", word.replace('\'', r"'\''"));
    let quoted: Vec<String> = words.iter().map(quote).collect();
    let mut line = format!("/usr/bin/x2gobroker-ssh {}", quoted.join(" "));
    if framed {
        let script = format!(
            "echo \"X2GODATABEGIN:{UUID}\"; export PATH=\"/bin\";export TERM=\"dumb\"; {line}; \
             echo \"X2GODATAEND:{UUID}\";"
        );
        line = format!("bash -l -c {}", quote(&script));
    }
    let Ok(read) = Command::read(&[], Some(&line)) else {
        return;
    };
    let direct = Command::read(&words, None);
    assert_eq!(
        request(&read),
        request(&direct.expect("the same arguments are valid"))
    );
}

fn request(command: &Command) -> Option<String> {
    match command {
        Command::Ask { options, .. } => Some(format!("{:?}", options.request(""))),
        _ => None,
    }
}
