//! Whether the clocks of the X2Go servers and of this host agree. Otherwise, agents refuse logins.

use proto::{Code, MAX_SKEW, Problem};

use crate::farm::view::FarmView;
use crate::operator_service::text::span;

/// Returns the problems with the clocks of all connected servers.
pub(crate) fn wrong(view: &FarmView) -> Vec<Problem> {
    let connected = view
        .nodes()
        .filter(|server| server.reachability.is_streaming());
    let differences: Vec<(&str, u64)> = connected
        .map(|server| (server.node.as_str(), server.clock_difference))
        .collect();
    odd(&differences)
}

/// Returns a problem for each server whose clock differs too much. But if most do, and at least two, returns
/// only one, for the clock of this host. Differences are milliseconds.
fn odd(differences: &[(&str, u64)]) -> Vec<Problem> {
    let problem = |text: String| Problem::new(Code::TimeWrong, text);
    let wrong: Vec<_> = differences
        .iter()
        .filter(|(_, difference)| *difference > MAX_SKEW)
        .collect();
    if let [(_, difference), _, ..] = wrong.as_slice()
        && wrong.len() * 2 > differences.len()
    {
        let difference = span(difference / 1000);
        let text = format!("the clock of this host differs from most others by {difference}");
        return vec![problem(text)];
    }
    wrong
        .into_iter()
        .map(|(server, difference)| {
            let difference = span(difference / 1000);
            let text = format!("its clock differs from that of the brokers by {difference}");
            problem(text).on_host(server)
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::odd;

    #[test]
    fn host_with_the_odd_clock_is_named() {
        for (hours, expected) in [
            (&[0, 0, 0][..], None),
            (&[0, 1, 0], Some("s1")),
            (&[1, 1, 0], Some("")),
            (&[1, 1, 1], Some("")),
            (&[1], Some("s0")),
        ] {
            let names = ["s0", "s1", "s2"].into_iter();
            let differences: Vec<(&str, u64)> = names
                .zip(hours.iter().map(|hours| hours * 3_600_000))
                .collect();
            let found = odd(&differences);
            let hosts: Vec<&str> = found.iter().map(|problem| problem.host.as_str()).collect();
            assert_eq!(hosts, Vec::from_iter(expected), "{hours:?}");
        }
    }
}
