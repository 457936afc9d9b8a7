//! Password files of PostgreSQL's own programs.

use crate::inventory::backend::PostgresServer;

/// Returns the password for `server` and `role` from the first line that matches both. The lines are
/// `HOST:PORT:DATABASE:ROLE:PASSWORD`, where `*` matches everything, and `\` precedes a `:` or `\` in a value.
pub(super) fn password_in(text: &str, server: &PostgresServer, role: &str) -> Option<String> {
    let matches = |value: &String, wanted: &str| value == "*" || value == wanted;
    for line in text.lines().filter(|line| !line.starts_with('#')) {
        if let [host, port, database, user, password, ..] = values(line).as_slice()
            && matches(host, &server.host)
            && matches(port, &server.port.to_string())
            && matches(database, "x2go_sessions")
            && matches(user, role)
        {
            return Some(password.clone());
        }
    }
    None
}

/// Returns whether the text has such lines, for any server. A mere password can have colons too, but hardly a
/// port between them.
pub(super) fn has_entries(text: &str) -> bool {
    text.lines().any(|line| match values(line).as_slice() {
        [_, port, _, _, _, ..] => port == "*" || port.parse::<u16>().is_ok(),
        _ => false,
    })
}

/// Splits a line at each `:` without a `\` before it.
fn values(line: &str) -> Vec<String> {
    let mut values = Vec::new();
    let mut value = String::new();
    let mut characters = line.chars();
    while let Some(character) = characters.next() {
        match character {
            ':' => values.push(std::mem::take(&mut value)),
            '\\' => value.extend(characters.next()),
            other => value.push(other),
        }
    }
    values.push(value);
    values
}

#[cfg(test)]
mod tests {
    use super::{has_entries, password_in};
    use crate::inventory::backend::{PostgresServer, PostgresTls};

    #[test]
    fn password_with_colons_is_no_entry() {
        assert!(has_entries("# db\nother:5432:*:*:pw"));
        assert!(has_entries("*:*:*:x2godbuser:pw"));
        assert!(!has_entries("a:b:c:d:e"));
        assert!(!has_entries("a:1:c"));
    }

    #[test]
    fn first_matching_line_has_the_password() {
        let server = PostgresServer {
            host: "db".to_owned(),
            port: 5432,
            tls: PostgresTls::Preferred,
        };
        for (text, expected) in [
            ("db:5432:x2go_sessions:x2gobroker:pw\n", Some("pw")),
            (
                "# db\n*:*:*:x2godbuser:other\n*:*:*:x2gobroker:pw",
                Some("pw"),
            ),
            ("*:*:*:*:a\\:b\\\\c\n*:*:*:*:pw", Some("a:b\\c")),
            ("other:*:*:*:pw\n", None),
            ("*:5433:*:*:pw\n", None),
            ("*:*:*:x2gobroker\n", None),
            ("pw\n", None),
            ("", None),
        ] {
            let found = password_in(text, &server, "x2gobroker");
            assert_eq!(found.as_deref(), expected, "{text:?}");
        }
    }
}
