//! Whether each floating address survives the loss of a broker. No I/O.

use std::collections::{BTreeMap, BTreeSet};

use proto::operator::Keepalived;
use proto::{Code, Findings, Problem};

/// All brokers of the farm, by name. None for one that does not tell.
type Brokers<'a> = BTreeMap<&'a str, Option<&'a Keepalived>>;

/// What is wrong with an address. The values are lists of brokers.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Fault {
    OneCandidate(String),
    /// These brokers have it in their configuration, but keepalived runs on none.
    NoCandidate(String),
    /// Too few can hold it, unless these brokers can.
    Unknown(String),
    SeveralHolders(String),
    NoHolder,
}

/// Warns of addresses that only one broker could hold. Everything else is a note.
pub(super) fn compare(brokers: &Brokers<'_>) -> Findings {
    let states = brokers.values().flatten();
    let mut by_fault = BTreeMap::<_, Vec<_>>::new();
    for address in BTreeSet::from_iter(states.flat_map(|state| &state.addresses)) {
        if let Some(fault) = fault(brokers, address) {
            by_fault.entry(fault).or_default().push(address.as_str());
        }
    }
    let mut found = Findings::default();
    for (fault, addresses) in by_fault {
        let addresses = match addresses.as_slice() {
            [address] => format!("the floating address {address}"),
            several => format!("the floating addresses {}", several.join(", ")),
        };
        found.notes.push(match fault {
            Fault::OneCandidate(node) => {
                let text = format!("only {node} can hold {addresses}, so there is no failover");
                let problem = Problem::new(Code::FailoverMissing, text);
                found.problems.push(problem.on_host(&node));
                continue;
            }
            Fault::NoCandidate(nodes) => {
                format!("no broker can hold {addresses}, because keepalived does not run on {nodes}")
            }
            Fault::Unknown(nodes) => {
                format!("it is unknown whether {nodes} could take over {addresses}")
            }
            Fault::SeveralHolders(nodes) => format!(
                "several brokers hold {addresses} at once: {nodes}; check their addresses in keepalived.conf, and that VRRP passes between them"
            ),
            Fault::NoHolder => format!("no broker holds {addresses}; see: journalctl -eu keepalived"),
        });
    }
    let unread = names(brokers, |state| state.is_running && state.is_incomplete);
    if !unread.is_empty() {
        found.notes.push(format!(
            "keepalived on {} may have addresses that are not watched, because the broker can't read all of keepalived.conf",
            unread.join(", ")
        ));
    }
    let fragile = names(brokers, |state| state.is_running && state.lacks_weight);
    let stuck = names(brokers, |state| {
        state.is_running
            && state.weight > 0
            && can_move(brokers, state, state.weight) == Some(false)
    });
    for node in stuck {
        let text = format!(
            "{node} keeps its floating address when its check of /readyz fails, because keepalived's weight can't move it"
        );
        let remedy = "remove that weight from keepalived.conf; it needs priorities that differ by less, and works with neither nopreempt nor a sync group";
        found.problems.push(
            Problem::new(Code::FailoverMissing, text)
                .with_remedy(remedy)
                .on_host(node),
        );
    }
    let mut running = brokers
        .values()
        .filter(|state| state.is_none_or(|state| state.is_running));
    if !fragile.is_empty()
        && running.all(|state| {
            state.and_then(|state| can_move(brokers, state, ADVISED_WEIGHT)) == Some(true)
        })
    {
        found.notes.push(format!(
            "if the check of /readyz fails on all brokers, none keeps a floating address; on {}, add \"weight -{ADVISED_WEIGHT}\" to that \
             vrrp_script in keepalived.conf",
            fragile.join(", ")
        ));
    }
    found
}

/// Returns whether another broker takes each address of `holder` once its priority is lower by `weight`. None if that is
/// unknown, or if there is no other candidate.
fn can_move(brokers: &Brokers<'_>, holder: &Keepalived, weight: u32) -> Option<bool> {
    let others = brokers
        .values()
        .flatten()
        .filter(|other| other.is_running && !std::ptr::eq(**other, holder));
    let moves = |address: &String| {
        let own = *holder.priorities.get(address)?;
        let rivals = others
            .clone()
            .filter(|other| other.addresses.contains(address));
        let takes_it = |other: &&Keepalived| {
            let theirs = *other.priorities.get(address)?;
            Some(!other.ignores_priority && own != OWNER && own < theirs.saturating_add(weight))
        };
        rivals
            .map(takes_it)
            .collect::<Option<Vec<_>>>()?
            .into_iter()
            .max()
    };
    holder
        .addresses
        .iter()
        .map(moves)
        .collect::<Option<Vec<_>>>()?
        .into_iter()
        .min()
}

/// That of the example.
const ADVISED_WEIGHT: u32 = 60;
/// No weight changes this priority.
const OWNER: u32 = 255;

fn fault(brokers: &Brokers<'_>, address: &String) -> Option<Fault> {
    let lists = |state: &Keepalived| state.addresses.contains(address);
    let candidates = names(brokers, |state| state.is_running && lists(state));
    let holders = names(brokers, |state| state.held.contains(address));
    let may_hold = |state: &Keepalived| state.is_running && state.is_incomplete && !lists(state);
    let unknown = brokers
        .iter()
        .filter(|(_, state)| state.is_none_or(may_hold));
    let unknown = Vec::from_iter(unknown.map(|(node, _)| *node));
    Some(match (candidates.as_slice(), unknown.is_empty()) {
        ([node], true) => Fault::OneCandidate((*node).to_owned()),
        ([], true) => Fault::NoCandidate(names(brokers, lists).join(", ")),
        ([] | [_], false) => Fault::Unknown(unknown.join(", ")),
        _ if holders.len() > 1 => Fault::SeveralHolders(holders.join(", ")),
        (_, true) if holders.is_empty() => Fault::NoHolder,
        _ => return None,
    })
}

fn names<'a>(brokers: &Brokers<'a>, is_wanted: impl Fn(&Keepalived) -> bool) -> Vec<&'a str> {
    let wanted = brokers
        .iter()
        .filter(|(_, state)| state.is_some_and(&is_wanted));
    wanted.map(|(node, _)| *node).collect()
}

#[cfg(test)]
mod tests {
    use super::{Keepalived, compare};

    /// A letter is an address, in upper case if the host holds it. `+` says that keepalived runs, `*` that its configuration
    /// is incomplete, `!` that it has no weight, `=` that it has one, `~` that it ignores priorities, and `^` that its own are far higher. `?` is a broker that does not tell.
    fn state(word: &str) -> Option<Keepalived> {
        let letters = |is_wanted: fn(&char) -> bool| {
            let wanted = word.chars().filter(is_wanted);
            Vec::from_iter(wanted.map(|letter| letter.to_lowercase().to_string()))
        };
        (word != "?").then(|| Keepalived {
            is_running: word.contains('+'),
            addresses: letters(char::is_ascii_alphabetic),
            held: letters(char::is_ascii_uppercase),
            is_incomplete: word.contains('*'),
            lacks_weight: word.contains('!'),
            weight: if word.contains('=') { 60 } else { 0 },
            ignores_priority: word.contains('~'),
            priorities: letters(char::is_ascii_alphabetic)
                .into_iter()
                .map(|address| (address, if word.contains('^') { 160 } else { 100 }))
                .collect(),
        })
    }

    #[test]
    fn only_an_address_that_cannot_move_is_a_warning() {
        let both = "warning: only b1 can hold the floating addresses a, b,";
        for (farm, expected) in [
            ("- -", &[][..]),
            ("- ?", &[]),
            ("* -", &[]),
            ("+Ab +aB", &[]),
            ("+Ab +aB -", &[]),
            ("+ab +aB ?", &[]),
            ("+AB", &[both]),
            ("+AB -", &[both]),
            ("+AB ab", &[both]),
            (
                "+AB +a",
                &["warning: only b1 can hold the floating address b,"],
            ),
            ("+AB ?", &["it is unknown whether b2"]),
            (
                "+AB +*",
                &["it is unknown whether b2", "keepalived on b2 may"],
            ),
            ("ab ab", &["no broker can hold"]),
            ("+AB +AB", &["several brokers hold"]),
            ("+Ab +ab", &["no broker holds the floating address b"]),
            ("+Ab! +aB", &["if the check of /readyz fails"]),
            ("+Ab!~ +aB!~", &[]),
            ("+Ab!^ +aB!", &[]),
            ("+Ab! +aB! ?", &[]),
            ("+Ab= +aB=", &[]),
            ("+Ab=^ +aB=", &["warning: b1 keeps its"]),
            (
                "+Ab=~ +aB=~",
                &["warning: b1 keeps its", "warning: b2 keeps its"],
            ),
        ] {
            let states = Vec::from_iter(farm.split(' ').map(state));
            let names = ["b1", "b2", "b3"].into_iter();
            let found = compare(&names.zip(states.iter().map(Option::as_ref)).collect());
            let warnings = found.problems.iter();
            let warnings = warnings.map(|problem| format!("warning: {}", problem.text));
            let lines = Vec::from_iter(warnings.chain(found.notes));
            let mut pairs = lines.iter().zip(expected);
            assert!(
                lines.len() == expected.len() && pairs.all(|(line, start)| line.starts_with(start)),
                "{farm}: {lines:?}"
            );
        }
    }
}
