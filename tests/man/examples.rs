//! Parses the examples in the man pages, as a reader would copy them.

use std::fs;

use agent::config::{CONFIG_KEYS, HostDefaults, RawConfig};
use broker::config_keys::SECTIONS;
use broker::profiles::SessionProfiles;
use broker::profiles::reference::{BROKER_KEYS, CLIENT_KEYS};
use shim::request::{Request, Task};
use tests::binaries;
use tests::process::command;

use super::calls::refusal;
use super::stored::{example_calls, examples, text};
use super::{page_names, programs};

#[test]
fn example_commands_are_valid() {
    let mut n_calls = 0;
    for page in page_names() {
        for call in example_calls(&page) {
            n_calls += 1;
            assert_eq!(call_problem(&page, &call), None, "{page}: {call:?}");
        }
    }
    assert!(n_calls > 50, "only {n_calls} calls were found");
}

/// Returns why the parser of a program rejects a call, if it does.
fn call_problem(page: &str, call: &[String]) -> Option<String> {
    let (name, arguments) = call.split_first().unwrap();
    match name.as_str() {
        // The authservice crate checks the examples on its own page.
        "x2gobroker-authservice" if page == "x2gobroker-authservice.8" => None,
        // A script that passes its options on.
        "x2gobroker-daemon-debug" => {
            let call = [&["x2gobroker-daemon".to_owned()], arguments].concat();
            call_problem(page, &call)
        }
        "x2gobroker-agent" => {
            let operands: Vec<&[u8]> = arguments.iter().map(String::as_bytes).collect();
            match Request::parse(&operands) {
                Ok(Request::AsUser(_, Task::Unknown)) => Some("unknown task".into()),
                Ok(_) => None,
                Err(refusal) => Some(format!("{refusal:?}")),
            }
        }
        _ => {
            let Some(program) = programs().find(|program| program.get_name() == name) else {
                return Some("unknown program".to_owned());
            };
            // x2gobroker-ssh ignores the unknown options of clients, but examples must not have any.
            let error = refusal(call).or_else(|| program.try_get_matches_from(call).err());
            error.map(|error| error.to_string())
        }
    }
}

#[test]
fn example_files_are_valid() {
    let mut n_files = 0;
    for page in page_names() {
        for example in examples(&page) {
            let Some(path) = example.lines().next().unwrap().strip_prefix("# ") else {
                // Otherwise, a file without the comment would pass as commands of other programs.
                assert!(!example.contains(" = "), "{page}: no path in\n{example}");
                continue;
            };
            let problems = match path {
                "/etc/x2go/x2gobroker.conf" => broker_problems(&example, ""),
                "/etc/x2go/broker/defaults.conf" => broker_problems("", &example),
                "/etc/x2go/broker/x2gobroker-sessionprofiles.conf" => profile_problems(&example),
                "/etc/x2go/x2gobroker-agentd.toml" => agent_problems(&example),
                "/etc/ssh/sshd_config.d/01-x2gobroker.conf" => sshd_problems(&example),
                _ => vec!["no parser is known for this file".to_owned()],
            };
            n_files += 1;
            assert!(problems.is_empty(), "{page}:\n{example}{problems:#?}");
        }
    }
    assert!(n_files > 10, "only {n_files} files were found");
}

/// Returns the errors and warnings of `x2gobroker check-config` about these two files.
fn broker_problems(config: &str, defaults: &str) -> Vec<String> {
    let folder = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| {
        let path = folder.path().join(name);
        fs::write(&path, text).unwrap();
        path
    };
    let mut check = command(binaries::binary("x2gobroker").unwrap());
    // check-config warns of unknown variables, such as those of the test harness.
    check.env_clear();
    check.args(["check-config", "--files-only"]);
    let other = write("lab.conf", "[http]\nhost-names = lab.example.org\n");
    let config = config.replace("/etc/x2go/broker/lab.conf", other.to_str().unwrap());
    check.arg("--config").arg(write("x2gobroker.conf", &config));
    check.arg("--defaults-file");
    check.arg(write("defaults.conf", defaults));
    check.arg("--default-files").arg(folder.path());
    let profiles = write("profiles.conf", "[a]\nhost = s1\n");
    check.env("X2GOBROKER_SESSIONPROFILES", profiles);
    let output = check.output().unwrap();
    let report = String::from_utf8(output.stdout).unwrap();
    assert!(report.contains(" error(s), "), "{report}");
    let is_problem = |line: &&str| line.starts_with("error: ") || line.starts_with("warning: ");
    let problems = report.lines().filter(is_problem);
    problems.map(str::to_owned).collect()
}

fn profile_problems(text: &str) -> Vec<String> {
    let problems = match SessionProfiles::parse("page", text) {
        Ok((_, problems)) | Err(problems) => problems,
    };
    let problems = problems.iter().filter(|problem| !problem.is_note());
    problems.map(ToString::to_string).collect()
}

fn agent_problems(text: &str) -> Vec<String> {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(file.path(), text).unwrap();
    let host = HostDefaults {
        node: Some(proto::NodeId::localhost()),
        session_database: Some("/sessions".into()),
    };
    let read = RawConfig::read(file.path());
    match read.and_then(|(raw, warnings)| raw.check(host).map(|_config| warnings)) {
        Ok(warnings) => warnings.iter().map(ToString::to_string).collect(),
        Err(error) => vec![format!("{error:?}")],
    }
}

/// Returns the settings that the packaged example lacks, which the tests run with a real sshd.
fn sshd_problems(text: &str) -> Vec<String> {
    let packaged = include_str!("../../deploy/examples/sshd-keys-command.conf");
    let settings = text.lines().filter(|line| !line.starts_with('#'));
    let unknown = settings.filter(|line| !packaged.lines().any(|known| known == *line));
    unknown.map(str::to_owned).collect()
}

/// Returns the lines of running text, without the tags of list entries and without example blocks.
pub(crate) fn paragraphs(page: &str) -> Vec<String> {
    let blocks = examples(page);
    let without = |text: String, block: &String| text.replace(&format!(".EX\n{block}"), "");
    let page = blocks.iter().fold(text(page), without);
    let with_previous = page.lines().zip(page.lines().skip(1));
    let texts =
        with_previous.filter(|(previous, line)| *previous != ".TP" && !line.starts_with('.'));
    texts.map(|(_, line)| line.to_owned()).collect()
}

/// Returns each `KEY = VALUE` of this key, with the first word as its value.
pub(crate) fn settings(paragraphs: &[String], key: &str) -> Vec<String> {
    let mut found = Vec::new();
    for text in paragraphs {
        for start in [format!(" {key} = "), format!(" {key}=")] {
            for rest in text.split(&start).skip(1) {
                let value = rest.split(' ').next().unwrap_or_default();
                found.push(format!(
                    "{key} = {}",
                    value.trim_end_matches(['.', ',', ';', ')', ':'])
                ));
            }
        }
    }
    found
}

#[test]
fn inline_examples_for_agents_are_valid() {
    const PAGE: &str = "x2gobroker-agentd.toml.5";
    let page = text(PAGE);
    let mut examples = Vec::new();
    let keys = page.split(".SH ").find(|it| it.starts_with("KEYS\n"));
    for entry in keys.unwrap().split(".TP\n").skip(1) {
        let (heading, description) = entry.split_once('\n').unwrap();
        let (key, _default) = heading.split_once(' ').unwrap_or((heading, ""));
        examples.extend(heading.contains(" = ").then(|| heading.to_owned()));
        for table in description.split('{').skip(1) {
            examples.push(format!("{key} = {{{}}}", table.split_once('}').unwrap().0));
        }
    }
    let paragraphs = paragraphs(PAGE);
    examples.extend(
        CONFIG_KEYS
            .iter()
            .flat_map(|(key, _)| settings(&paragraphs, key)),
    );
    assert!(examples.len() > 25, "{examples:#?}");
    for example in examples {
        let problems = agent_problems(&example);
        assert!(problems.is_empty(), "{example}: {problems:#?}");
    }
}

#[test]
fn inline_examples_for_profiles_are_valid() {
    let paragraphs = paragraphs("x2gobroker-sessionprofiles.conf.5");
    let keys = BROKER_KEYS.iter().chain(CLIENT_KEYS);
    let examples: Vec<String> = keys
        .flat_map(|key| settings(&paragraphs, key.name))
        .collect();
    assert!(examples.len() > 3, "{examples:#?}");
    for example in examples {
        let problems = profile_problems(&format!("[a]\n{example}\n"));
        assert!(problems.is_empty(), "{example}: {problems:#?}");
    }
}

#[test]
fn inline_examples_for_brokers_are_valid() {
    let paragraphs = paragraphs("x2gobroker.conf.5");
    let mut examples = Vec::new();
    for (section, keys) in SECTIONS {
        let settings = keys.iter().flat_map(|key| settings(&paragraphs, key.name));
        examples.extend(settings.map(|setting| format!("[{section}]\n{setting}\n")));
    }
    assert!(examples.len() > 3, "{examples:#?}");
    for example in examples {
        let mut problems = broker_problems(&example, "");
        // A single setting may lack other keys, and one name can be a key of several sections.
        problems.retain(|it| !it.contains("this needs the key") && !it.contains("is called"));
        assert!(problems.is_empty(), "{example}{problems:#?}");
    }
}
