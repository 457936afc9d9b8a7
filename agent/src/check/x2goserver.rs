//! Whether x2goserver can run: some of its packages do not depend on all Perl modules that it needs.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use proto::{Code, Problem};
use runtime::distribution::{Distribution, X2GOSERVER_FOLDERS};
use runtime::program::run;
use tokio::runtime::Handle;

/// Lets Perl look for the modules of each program of x2goserver.
///
/// Loading one program takes a tenth of a second. So a single Perl tries all modules, and only suspects are loaded.
pub(super) fn missing_modules(runtime: &Handle) -> Vec<Problem> {
    let sources = programs().into_iter().filter_map(|program| {
        let source = is_perl(&program).ok()?.then(|| fs::read(&program))?.ok()?;
        Some((used_modules(&String::from_utf8_lossy(&source)), program))
    });
    let sources = Vec::from_iter(sources);
    let all = BTreeSet::from_iter(sources.iter().flat_map(|(modules, _)| modules));
    let mut arguments = vec!["-e", r#"eval "require $_; 1" or print "$_\n" for @ARGV"#];
    arguments.extend(all.iter().map(|module| module.as_str()));
    let failed = runtime.block_on(run("perl", &arguments, Stdio::null(), TIMEOUT));
    let mut program_by_module = BTreeMap::new();
    for (modules, program) in sources.iter().cloned() {
        let is_suspect = |failed: &String| failed.lines().any(|module| modules.contains(module));
        if failed.as_ref().ok().is_none_or(is_suspect)
            && let Some(module) = runtime.block_on(missing_module(&program))
        {
            program_by_module.entry(module).or_insert(program);
        }
    }
    program_by_module
        .into_iter()
        .map(|(module, program)| problem(&module, &program, Distribution::of_this_host()))
        .collect()
}

fn problem(module: &str, program: &Path, distribution: Distribution) -> Problem {
    let text = format!("x2goserver needs the Perl module {module}, which is missing");
    let problem = Problem::new(Code::X2goserverIncomplete, text).in_file(program);
    problem.with_remedy(distribution.install_perl_module(module))
}

fn programs() -> Vec<PathBuf> {
    let mut programs = Vec::new();
    for folder in X2GOSERVER_FOLDERS {
        for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
            if entry.file_name().as_encoded_bytes().starts_with(b"x2go") {
                programs.push(entry.path());
            }
        }
    }
    programs.sort();
    programs
}

fn is_perl(program: &Path) -> io::Result<bool> {
    let mut start = Vec::new();
    File::open(program)?.take(64).read_to_end(&mut start)?;
    let first_line = start.split(|byte| *byte == b'\n').next();
    let first_line = String::from_utf8_lossy(first_line.unwrap_or_default());
    Ok(first_line.starts_with("#!") && first_line.contains("perl"))
}

/// Returns the names after `use`, except those of pragmas. They contain nothing that Perl could run.
fn used_modules(source: &str) -> BTreeSet<String> {
    let names = source.lines().filter_map(|line| {
        let rest = line.trim_start().strip_prefix("use ")?.trim_start();
        rest.split(|c: char| !c.is_ascii_alphanumeric() && c != ':' && c != '_')
            .next()
    });
    let modules = names.filter(|name| name.starts_with(|c: char| c.is_ascii_uppercase()));
    modules.map(str::to_owned).collect()
}

/// Returns the first module that Perl does not find for a program, which it loads, but does not run.
async fn missing_module(program: &Path) -> Option<String> {
    let checked = run("perl", &["-c", program.to_str()?], Stdio::null(), TIMEOUT).await;
    module_in(&checked.err()?.to_string())
}

fn module_in(errors: &str) -> Option<String> {
    let (_, rest) = errors.split_once("Can't locate ")?;
    let (file, _) = rest.split_once(".pm in @INC")?;
    Some(file.replace('/', "::"))
}

/// For one program. Longer than the minute after which a check that hangs is reported.
const TIMEOUT: Duration = Duration::from_secs(100);

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::{Distribution, module_in, problem, used_modules};

    #[test]
    fn modules_are_found_without_pragmas_and_arguments() {
        let source = "use strict;\nuse Encode::Locale;\n\tuse X2Go::Log qw(loglevel);\n# use Old;\nuse A;exit";
        assert_eq!(
            Vec::from_iter(used_modules(source)),
            ["A", "Encode::Locale", "X2Go::Log"]
        );
    }

    #[test]
    fn missing_module_is_named_with_its_package() {
        // Of Debian 13.
        let errors = "Can't locate Encode/Locale.pm in @INC (you may need to install the Encode::Locale \
                      module) (@INC entries checked: /etc/perl) at /usr/bin/x2gooptionsstring line 32.\n";
        let module = module_in(errors).unwrap();
        let program = Path::new("/usr/bin/x2gooptionsstring");
        let found = problem(&module, program, Distribution::Debian);
        assert_eq!(
            found.to_string(),
            "/usr/bin/x2gooptionsstring: x2goserver needs the Perl module Encode::Locale, which is missing; \
             run: apt-get install libencode-locale-perl"
        );
        assert_eq!(module_in("/usr/bin/x2golistsessions syntax OK\n"), None);
    }
}
