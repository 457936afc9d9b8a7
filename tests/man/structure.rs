//! Checks of the sections, references and rendering of all man pages.

use tests::process::command;

use super::stored::{examples, folder, text};
use super::{page_names, programs, section};

/// Returns the text of a section.
fn section_text(page: &str, heading: &str) -> Option<String> {
    let text = text(page);
    let (_, rest) = text.split_once(&format!(".SH {heading}\n"))?;
    rest.split("\n.SH ").next().map(str::to_owned)
}

#[test]
fn pages_have_the_standard_sections() {
    for page in page_names() {
        for heading in ["NAME", "SYNOPSIS", "DESCRIPTION", "EXAMPLES", "SEE ALSO"] {
            let text = section_text(&page, heading).unwrap_or_default();
            assert!(!text.is_empty(), "{page} has no section {heading}");
        }
        assert!(!examples(&page).is_empty(), "{page} has no example");
    }
}

#[test]
fn name_sections_are_one_short_line_for_whatis() {
    for page in page_names() {
        let (name, _section) = page.rsplit_once('.').unwrap();
        let line = section_text(&page, "NAME").unwrap();
        let summary = line.strip_prefix(&format!("{name} - "));
        let is_short = summary.is_some_and(|it| it.len() <= 80 && !it.contains('\n'));
        assert!(is_short, "{page}: {line}");
    }
}

#[test]
fn references_to_our_pages_exist() {
    let pages = page_names();
    for page in &pages {
        let text = text(page);
        let is_between = |c: char| !(c.is_ascii_alphanumeric() || "-.()".contains(c));
        let ours = text
            .split(is_between)
            .filter(|it| it.starts_with("x2gobroker"));
        for (name, rest) in ours.filter_map(|word| word.split_once('(')) {
            let section = rest.split(')').next().unwrap();
            let exists = pages.contains(&format!("{name}.{section}"));
            assert!(exists, "{page} refers to {name}({section})");
        }
        for entry in section_text(page, "SEE ALSO").unwrap().split(',') {
            assert!(
                entry.trim().ends_with(')'),
                "{page}: {entry} has no section"
            );
        }
    }
}

#[test]
fn synopses_name_the_values_of_options() {
    for mut program in programs() {
        program.build();
        let name = program.get_name();
        let synopsis = section_text(&format!("{name}.{}", section(name)), "SYNOPSIS").unwrap();
        let options = program.get_opts().filter(|option| !option.is_hide_set());
        for option in options {
            let value = option.get_value_names().unwrap().first().unwrap();
            let usage = format!("--{} {value}", option.get_long().unwrap());
            assert!(synopsis.contains(&usage), "{synopsis} lacks {usage}");
        }
    }
}

#[test]
fn pages_render_without_warnings() {
    for page in page_names() {
        let mut groff = command("groff");
        groff.args(["-man", "-Tutf8", "-ww", "-z", "-rLL=78n"]);
        let Ok(output) = groff.arg(folder().join(&page)).output() else {
            return tests::left_out::leave_out("install groff");
        };
        let warnings = String::from_utf8_lossy(&output.stderr);
        assert!(
            output.status.success() && warnings.is_empty(),
            "{page}: {warnings}"
        );
    }
}
