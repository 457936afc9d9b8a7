//! Parses the examples in the man pages of configuration files, as a reader would copy them.

use agent::config::{CONFIG_KEYS, HostDefaults, RawConfig};
use broker::config::reference::SECTIONS;
use broker::profiles::SessionProfiles;
use broker::profiles::reference::{BROKER_KEYS, CLIENT_KEYS};
use tests::binaries;
use tests::process::{command, run};

use super::text;

/// Returns the lines of running text. Those after `.TP` are headings.
fn paragraphs(page: &str) -> Vec<String> {
    let page = text(page).replace("\\e", "\\");
    let with_previous = page.lines().zip(page.lines().skip(1));
    let texts =
        with_previous.filter(|(previous, line)| *previous != ".TP" && !line.starts_with('.'));
    texts.map(|(_, line)| line.to_owned()).collect()
}

/// Returns each `KEY = VALUE` of this key, with the first word as its value.
fn settings(paragraphs: &[String], key: &str) -> Vec<String> {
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
fn examples_for_agents_are_valid() {
    const PAGE: &str = "x2gobroker-agentd.toml.5";
    let page = text(PAGE).replace("\\e", "\\");
    let mut examples = Vec::new();
    for entry in page.split(".TP\n").skip(1) {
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
    let host = HostDefaults {
        node: Some(proto::NodeId::localhost()),
        session_database: Some("/sessions".into()),
    };
    for example in examples {
        let parsed = toml::from_str::<RawConfig>(&example).map_err(|error| error.to_string());
        let checked =
            parsed.and_then(|raw| raw.check(host.clone()).map_err(|error| error.to_string()));
        assert_eq!(checked.err(), None, "{example}");
    }
}

#[test]
fn examples_for_profiles_are_valid() {
    let paragraphs = paragraphs("x2gobroker-sessionprofiles.conf.5");
    let keys = BROKER_KEYS.iter().chain(CLIENT_KEYS);
    let examples: Vec<String> = keys
        .flat_map(|key| settings(&paragraphs, key.name))
        .collect();
    assert!(examples.len() > 3, "{examples:#?}");
    for example in examples {
        let (_, mut problems) =
            SessionProfiles::parse("page", &format!("[a]\n{example}\n")).unwrap();
        problems.retain(|problem| !problem.is_note());
        assert_eq!(problems, [], "{example}");
    }
}

#[test]
fn examples_for_brokers_are_valid() {
    let paragraphs = paragraphs("x2gobroker.conf.5");
    let mut examples = Vec::new();
    for (section, keys) in SECTIONS {
        let settings = keys.iter().flat_map(|key| settings(&paragraphs, key.name));
        examples.extend(settings.map(|setting| format!("[{section}]\n{setting}\n")));
    }
    let of_logins = paragraphs
        .iter()
        .find_map(|it| it.split_once("but root. For example "))
        .unwrap()
        .1;
    let of_logins = of_logins.split_once(". ").unwrap().0.replace(" or ", "\n");
    examples.push(format!("[logins]\n{of_logins}\n"));
    assert!(examples.len() > 3, "{examples:#?}");
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("x2gobroker.conf");
    for example in examples {
        std::fs::write(&file, &example).unwrap();
        let mut check = command("sh");
        check.args([
            "-c",
            r#""$0" check-config --files-only --defaults-file /dev/null -C "$1" 2>&1 || :"#,
        ]);
        let found = run(check
            .arg(binaries::binary("x2gobroker").unwrap())
            .arg(&file))
        .unwrap();
        // An example alone may lack other keys, but its own lines must be right.
        let is_about_example = |line: &str| {
            [
                "x2gobroker.conf:1:",
                "x2gobroker.conf:2:",
                "x2gobroker.conf:3:",
            ]
            .iter()
            .any(|it| line.contains(it))
        };
        assert!(
            found.contains("error")
                && !found
                    .lines()
                    .filter(
                        |line| !line.contains("this needs the key") && !line.contains("is called")
                    )
                    .any(is_about_example),
            "{example}{found}"
        );
    }
}
