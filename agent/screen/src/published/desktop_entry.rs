//! The files that describe applications, as in the Desktop Entry Specification.

use proto::screen::Locales;

use crate::login::quote;

/// Returns a value of a desktop entry, unless it is empty. The entry's further groups describe actions.
pub(super) fn value_of<'a>(entry: &'a str, key: &str) -> Option<&'a str> {
    let lines = entry
        .lines()
        .map(str::trim)
        .take_while(|line| !line.starts_with("[Desktop Action"));
    let mut pairs = lines.filter_map(|line| line.split_once('='));
    let value =
        pairs.find_map(|(name, value)| (name.trim_end() == key).then_some(value.trim_start()));
    value.filter(|value| !value.is_empty())
}

/// Returns a value in the first locale that has it, or else untranslated.
pub(super) fn translated_value_of<'a>(
    entry: &'a str,
    key: &str,
    locales: &Locales,
) -> Option<&'a str> {
    let translated = locales
        .iter()
        .find_map(|locale| value_of(entry, &format!("{key}[{locale}]")));
    translated.or_else(|| value_of(entry, key))
}

/// Turns the key `Exec` into a line of sh, without files to open.
pub(super) fn command_of(exec: &str, name: &str) -> String {
    let mut command = String::new();
    let mut characters = exec.chars();
    while let Some(character) = characters.next() {
        match character {
            '%' => match characters.next() {
                Some('%') => command.push('%'),
                code => {
                    // Entries often quote a field code, which must not leave an empty argument.
                    if let Some(mark) = ['"', '\''].into_iter().find(|mark| {
                        command.ends_with(&format!(" {mark}"))
                            && characters.as_str().starts_with(*mark)
                    }) {
                        command.truncate(command.len() - mark.len_utf8());
                        characters.next();
                    }
                    if code == Some('c') {
                        command += &quote(&[name]);
                    }
                }
            },
            '\\' => match characters.next() {
                Some('s') => command.push(' '),
                Some('\\') | None => command.push('\\'),
                Some(other) => command.extend(['\\', other]),
            },
            other => command.push(other),
        }
    }
    command.trim_end().to_owned()
}

/// Returns the program of a line of sh, if it is a plain name or path.
pub(super) fn program_of(command: &str) -> Option<&str> {
    let mut words = command.split_whitespace();
    let word =
        words.find(|word| !matches!(*word, "env" | "/usr/bin/env") && !word.contains('='))?;
    let program = word.strip_circumfix('"', '"').unwrap_or(word);
    let is_plain = program
        .chars()
        .all(|c| c.is_alphanumeric() || "/._-+".contains(c));
    (is_plain && !program.starts_with('-')).then_some(program)
}

#[cfg(test)]
mod tests {
    use super::{command_of, program_of};

    #[test]
    fn field_codes_and_escapes_are_resolved() {
        for (exec, expected) in [
            ("gimp %U", "gimp"),
            ("viewer \"%f\" --zoom 100%%", "viewer  --zoom 100%"),
            ("viewer '%u'", "viewer"),
            ("emacsclient -c -a \"\" %F", "emacsclient -c -a \"\""),
            ("mail \"\" '' \"%u\" \"\"", "mail \"\" ''  \"\""),
            ("okular -caption %c %i", r"okular -caption 'it'\''s'"),
            ("kate -title \"%c\"", r"kate -title 'it'\''s'"),
            (r#"sh -c "echo \\$HOME"\s-x"#, r#"sh -c "echo \$HOME" -x"#),
        ] {
            assert_eq!(command_of(exec, "it's"), expected);
        }
    }

    #[test]
    fn program_is_the_first_word_after_the_environment() {
        for (command, expected) in [
            ("gimp-3.0 --new", Some("gimp-3.0")),
            (
                "env GDK_BACKEND=x11 \"/opt/cad/run\" -x",
                Some("/opt/cad/run"),
            ),
            ("\"/opt/My Tools/run\"", None),
            ("env -u LANG top", None),
            ("$HOME/run", None),
        ] {
            assert_eq!(program_of(command), expected, "{command}");
        }
    }
}
