//! The shutdown or reboot that logind has scheduled, as after `shutdown -r +20`.

use std::fs;

use proto::{AtDeadline, Deadline, Drain, MAX_DRAIN_MESSAGE_BYTES};

use crate::escapes::unescape;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Shutdown {
    /// Unix time.
    pub(super) at: u64,
    message: String,
}

impl Shutdown {
    pub(super) fn read() -> Option<Self> {
        Self::parse(&fs::read_to_string(FILE).ok()?)
    }

    fn parse(text: &str) -> Option<Self> {
        let value = |key| text.lines().find_map(|line| line.strip_prefix(key));
        let message = unescape(value("WALL_MESSAGE=").unwrap_or_default());
        let mut message = String::from_utf8_lossy(&message).replace(char::is_control, " ");
        while message.len() > MAX_DRAIN_MESSAGE_BYTES {
            message.pop();
        }
        Some(Self {
            at: value("USEC=")?.parse::<u64>().ok()? / 1_000_000,
            message,
        })
    }

    /// Returns what both mean for users. A session that a drain suspends first can't be resumed before the shutdown ends it.
    pub(super) fn combined_with(&self, drain: Option<Drain>) -> Drain {
        let comes_first = |it: &Deadline| it.action != AtDeadline::Accept && it.at <= self.at;
        let earlier = drain.and_then(|drain| {
            let deadline = Deadline {
                action: AtDeadline::Terminate,
                ..drain.deadline.filter(comes_first)?
            };
            Some(Drain {
                deadline: Some(deadline),
                ..drain
            })
        });
        earlier.unwrap_or_else(|| self.as_drain())
    }

    /// Returns the drain that would mean the same for the users who work here.
    fn as_drain(&self) -> Drain {
        Drain {
            deadline: Some(Deadline {
                at: self.at,
                action: AtDeadline::Terminate,
            }),
            ..Drain::default()
                .with_message(&self.message)
                .unwrap_or_default()
        }
    }
}

/// Only root can write it.
const FILE: &str = "/run/systemd/shutdown/scheduled";

#[cfg(test)]
mod tests {
    use super::{AtDeadline, Deadline, Drain, MAX_DRAIN_MESSAGE_BYTES, Shutdown};

    #[test]
    fn no_drain_hides_that_sessions_will_end() {
        let shutdown = Shutdown::parse("USEC=100000000\nMODE=reboot").unwrap();
        for (action, at, expected) in [
            (AtDeadline::Suspend, 50, 50),
            (AtDeadline::Terminate, 50, 50),
            (AtDeadline::Accept, 50, 100),
            (AtDeadline::Suspend, 150, 100),
        ] {
            let drain = Drain {
                deadline: Some(Deadline { at, action }),
                ..Drain::default()
            };
            let found = shutdown.combined_with(Some(drain)).deadline.unwrap();
            assert_eq!((found.action, found.at), (AtDeadline::Terminate, expected));
        }
    }

    #[test]
    fn only_a_real_shutdown_counts_and_its_message_fits_a_warning() {
        let long = "ä".repeat(MAX_DRAIN_MESSAGE_BYTES);
        for (lines, expected) in [
            ("MODE=reboot", Some("")),
            ("MODE=poweroff\nWALL_MESSAGE=New disks", Some("New disks")),
            (
                "MODE=halt\nWALL_MESSAGE=Sp\\303\\244ter\\n\\\"a\\\\b\\q",
                Some("Später \"a\\b\\q"),
            ),
            (
                &format!("MODE=kexec\nWALL_MESSAGE={long}"),
                long.get(..MAX_DRAIN_MESSAGE_BYTES / 2 * 2),
            ),
        ] {
            let found = Shutdown::parse(&format!("USEC=1799000000123456\nWARN_WALL=1\n{lines}\n"));
            let found = found.map(|shutdown| (shutdown.at, shutdown.as_drain().message));
            assert_eq!(
                found,
                expected.map(|it| (1_799_000_000, it.to_owned())),
                "{lines}"
            );
        }
    }
}
