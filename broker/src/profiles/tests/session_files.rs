//! Tests with session files of X2Go Client and of configuration management.

use super::super::qt::reader::{Settings, Value, read};
use super::{ids, parse};
use crate::profiles::SessionProfiles;

const FILES: [&str; 3] = [
    // Saved by X2Go Client 4.1.2.2.
    include_str!("../../../tests/data/sessions/saved.conf"),
    include_str!("../../../tests/data/sessions/x2goclient.conf"),
    include_str!("../../../tests/data/sessions/templates.conf"),
];

/// Returns what clients read in the plain list of these profiles.
fn read_by_clients(profiles: &SessionProfiles) -> Settings {
    let mut list = String::new();
    for profile in profiles.iter() {
        profile.write_plain(&mut list, "alice", &profile.host_names, None, false);
        list.push('\n');
    }
    read(&list)
}

/// Booleans are sent as numbers, and Qt reads no value as an empty text.
fn normalized(value: &Value) -> Value {
    match value {
        Value::Text(text) if text == "true" => Value::Text("1".to_owned()),
        Value::Text(text) if text == "false" => Value::Text("0".to_owned()),
        other => other.clone(),
    }
}

#[test]
fn clients_read_session_files_as_if_they_were_their_own() {
    for file in FILES {
        let (profiles, mut problems) = parse(file);
        problems.retain(|problem| !problem.contains("with / in its ID"));
        // The default icon is a path in X2Go Client's own resources.
        problems.retain(|problem| !problem.contains("a symbol instead of this icon"));
        assert_eq!(problems, Vec::<String>::new());
        let sent = read_by_clients(&profiles);
        let mut meant = read(file);
        // Keys in [General] belong to no profile.
        meant.remove("");
        assert_eq!(ids(&profiles), meant.keys().collect::<Vec<_>>());
        for (id, keys) in &meant {
            for (key, value) in keys {
                let sent = normalized(&sent[id][key]);
                assert_eq!(sent, normalized(value), "[{id}] {key}");
            }
        }
    }
}

#[test]
fn byte_order_mark_and_line_ends_make_no_difference() {
    for file in FILES {
        let expected = read_by_clients(&parse(file).0);
        let windows = format!("\u{feff}{}", file.replace('\n', "\r\n"));
        assert_eq!(read_by_clients(&parse(&windows).0), expected);
        let spaced = file.replace('=', " = ");
        assert_eq!(read_by_clients(&parse(&spaced).0), expected);
    }
}
