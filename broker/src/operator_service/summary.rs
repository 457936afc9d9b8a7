//! The problems of a farm in a few lines, however many hosts have them.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use proto::Problem;

use super::text::by_hosts;
use crate::farm::names::first_names;

/// Like [`by_hosts`], but many hosts share a line if their problems have the same code, place and cause. Errors come first,
/// and among them those of the most hosts.
pub fn summary(problems: &[Problem]) -> Vec<(String, &Problem)> {
    let mut similar = BTreeMap::<_, Vec<&Problem>>::new();
    for problem in problems {
        let key = (problem.severity, problem.place_on_host(), &problem.cause);
        similar.entry(key).or_default().push(problem);
    }
    let (mut lines, mut others) = (Vec::new(), Vec::new());
    for group in similar.into_values() {
        let hosts = BTreeSet::from_iter(group.iter().map(|problem| split_number(&problem.host)));
        let example = group
            .iter()
            .min_by_key(|problem| split_number(&problem.host));
        match example.filter(|example| {
            hosts.len() > MAX_SEPARATE && pki::CaOutage::facts_in(example).is_none()
        }) {
            Some(example) => {
                let names = format!(
                    "{} hosts ({}), such as {}",
                    hosts.len(),
                    ranges(&hosts),
                    example.host
                );
                lines.push((hosts.len(), (names, *example)));
            }
            None => others.extend(group),
        }
    }
    lines.extend(by_hosts(others).into_iter().map(|line| (0, line)));
    lines.sort_by_key(|(n_hosts, (_, problem))| (problem.severity, Reverse(*n_hosts)));
    lines.into_iter().map(|(_, line)| line).collect()
}

/// A name that sorts by the last number in its first label.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Numbered<'a> {
    around: [&'a str; 2],
    number: Option<u32>,
    name: &'a str,
}

fn split_number(name: &str) -> Numbered<'_> {
    let (label, domain) = name.split_once('.').unwrap_or((name, ""));
    let stem = label.trim_end_matches(|c: char| c.is_ascii_digit());
    let number = label
        .strip_prefix(stem)
        .and_then(|digits| digits.parse().ok());
    Numbered {
        around: [stem, domain],
        number,
        name,
    }
}

/// Returns a text such as `s7, s101 to s200`.
fn ranges(hosts: &BTreeSet<Numbered<'_>>) -> String {
    let hosts = Vec::from_iter(hosts);
    let runs = hosts.chunk_by(|a, b| {
        a.around == b.around
            && a.number
                .is_some_and(|number| b.number == number.checked_add(1))
    });
    let texts = Vec::from_iter(runs.map(|run| match run {
        [first, .., last] => format!("{} to {}", first.name, last.name),
        _ => run.iter().map(|host| host.name).collect(),
    }));
    first_names(texts.iter().map(String::as_str))
}

/// Up to this many hosts, each text is shown.
const MAX_SEPARATE: usize = 5;

#[cfg(test)]
mod tests {
    use proto::{Code, Problem};

    use super::summary;

    #[test]
    fn fields_decide_whatever_the_wording() {
        let problem = |number: u64, code, cause| {
            Problem::new(code, "x".repeat(number.try_into().unwrap()))
                .with_cause(cause)
                .on_host(&format!("s{number}"))
        };
        let mut problems = Vec::from_iter((1..=7).map(|number| {
            problem(
                number,
                Code::HostUnreachable,
                if number < 7 { "timeout" } else { "no route" },
            )
        }));
        let hosts = Vec::from_iter(summary(&problems).into_iter().map(|(hosts, _)| hosts));
        assert_eq!(hosts, ["6 hosts (s1 to s6), such as s1", "s7"]);

        problems = Vec::from_iter((1..=3).map(|number| Problem {
            deadline: 100 - number,
            ..problem(number, Code::CaUnreachable, "ca:7467")
        }));
        let lines = summary(&problems);
        assert!(
            matches!(&lines[..], [(_, first)] if first.host == "s3"),
            "{lines:?}"
        );
    }

    #[test]
    fn lost_rack_is_one_line_above_the_rest() {
        let lost = |number: u32, cause: &str| {
            let text = format!("no connection to agent/s{number} at 10.0.0.{number}:7464: {cause}");
            let problem =
                Problem::new(Code::HostUnreachable, text).with_remedy(format!("check s{number}"));
            problem.with_cause(cause).on_host(&format!("s{number}"))
        };
        let mut problems = vec![lost(1, "slow").as_warning(), lost(2, "no route")];
        problems.extend((95..=193).chain([7]).map(|number| lost(number, "timeout")));
        let hosts = Vec::from_iter(summary(&problems).into_iter().map(|(hosts, _)| hosts));
        assert_eq!(
            hosts,
            ["100 hosts (s7, s95 to s193), such as s7", "s2", "s1"]
        );
    }
}
