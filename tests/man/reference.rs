//! Generator of the tables in docs/reference.md.
//!
//! The tables are complete, because programs can only report a problem, export a metric or write an audit field
//! through the enums from which they are generated.

use std::fs;

use broker::telemetry::audit::Field;
use broker::telemetry::metrics::Metric;
use proto::Code;

use super::root;
use super::stored::expect_file;

#[test]
fn reference_is_up_to_date() {
    let mut text = fs::read_to_string(root().join(FILE)).unwrap();
    for (heading, rows) in [
        (
            "| code | severity | stops logins | meaning | remedy |",
            Vec::from_iter(Code::ALL.iter().map(code_row)),
        ),
        (
            "| metric | type | labels | meaning |",
            Metric::ALL.iter().copied().map(metric_row).collect(),
        ),
        (
            "| field | records | meaning |",
            Field::ALL.iter().copied().map(field_row).collect(),
        ),
    ] {
        text = replace_rows(&text, heading, &rows);
    }
    expect_file(FILE, &text);
}

fn code_row(code: &Code) -> String {
    let stops_logins = if code.stops_logins() { "yes" } else { "" };
    let (severity, meaning, remedy) = (code.severity(), code.meaning(), code.remedy());
    format!("| `{code}` | {severity} | {stops_logins} | {meaning} | {remedy} |\n")
}

fn metric_row(metric: Metric) -> String {
    let kind = metric.kind();
    let (name, kind, help) = (metric.name(), kind.as_str(), metric.help());
    let suffix = if kind == "counter" { "_total" } else { "" };
    let labels =
        Vec::from_iter(metric.labels().iter().map(|label| format!("`{label}`"))).join(", ");
    format!("| `{name}{suffix}` | {kind} | {labels} | {help}. |\n")
}

fn field_row(field: Field) -> String {
    let (key, records, meaning) = (field.key(), field.records(), field.meaning());
    format!("| `{key}` | {records} | {meaning} |\n")
}

/// Replaces the body of the table with this heading.
fn replace_rows(text: &str, heading: &str, rows: &[String]) -> String {
    let (before, table) = text.split_once(heading).unwrap();
    let rule = "|---".repeat(heading.matches('|').count() - 1);
    let after = table.find("\n\n").map_or("", |end| &table[end + 1..]);
    format!("{before}{heading}\n{rule}|\n{}{after}", rows.concat())
}

const FILE: &str = "docs/reference.md";
