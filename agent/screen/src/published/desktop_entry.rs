//! The files that describe applications, as in the Desktop Entry Specification.

use crate::login::quote;

/// Returns a value of a desktop entry. Its further groups describe actions.
pub(super) fn value_of<'a>(entry: &'a str, key: &str) -> Option<&'a str> {
    let lines = entry
        .lines()
        .map(str::trim)
        .take_while(|line| !line.starts_with("[Desktop Action"));
    let mut pairs = lines.filter_map(|line| line.split_once('='));
    pairs.find_map(|(name, value)| (name.trim_end() == key).then_some(value.trim_start()))
}

/// Turns the key `Exec` into a line of sh, without files to open.
pub(super) fn command_of(exec: &str, name: &str) -> String {
    let mut command = String::new();
    let mut characters = exec.chars();
    while let Some(character) = characters.next() {
        match character {
            '%' => match characters.next() {
                Some('%') => command.push('%'),
                Some('c') => command += &quote(&[name]),
                _ => {}
            },
            '\\' => match characters.next() {
                Some('s') => command.push(' '),
                Some('\\') | None => command.push('\\'),
                Some(other) => command.extend(['\\', other]),
            },
            other => command.push(other),
        }
    }
    // A quoted field code leaves an empty argument.
    command.replace(" \"\"", "").trim_end().to_owned()
}

#[cfg(test)]
mod tests {
    use super::command_of;

    #[test]
    fn field_codes_and_escapes_are_resolved() {
        for (exec, expected) in [
            ("gimp %U", "gimp"),
            ("viewer \"%f\" --zoom 100%%", "viewer --zoom 100%"),
            ("okular -caption %c %i", r"okular -caption 'it'\''s'"),
            (r#"sh -c "echo \\$HOME"\s-x"#, r#"sh -c "echo \$HOME" -x"#),
        ] {
            assert_eq!(command_of(exec, "it's"), expected);
        }
    }
}
