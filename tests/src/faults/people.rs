//! Users who do what people do, and what is wrong with their accounts.

use std::time::Duration;

use fastrand::Rng;

use super::schedule::{Profile, Shape};
use crate::lab::HostName;

/// The people of a run, and the peculiarities of their farm. None of this is a fault that begins or ends.
#[derive(Clone, Debug, Default)]
pub struct People {
    /// The accounts of the first users. All others are sound.
    pub accounts: Vec<Account>,
    /// A profile whose program ends at once.
    pub broken_profile: Option<Profile>,
    /// A server at another site, with its round trip.
    pub far_server: Option<(HostName, Duration)>,
}

/// What happens to a user on every server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Account {
    /// Sessions work.
    Sound,
    /// A startup file ends each session within seconds.
    Crashes,
    /// A startup file ends the shell, so that no session starts.
    Exits,
    /// sshd refuses the user, and agents know it.
    Denied,
    /// Agents refuse the proof that the user has logged in.
    Unproven,
}

/// How a user goes about one login.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Manner {
    /// Uses the answer.
    Straight,
    /// Asks again this long after the answer, and uses only the second one.
    Reloads(Duration),
    /// Asks again this long after the answer, and uses both.
    OpensTwoTabs(Duration),
    /// Closes the client if it has no answer after this time, and uses none.
    WalksAway(Duration),
}

impl People {
    pub(super) fn new(rng: &mut Rng, shape: Shape) -> Self {
        let accounts = match rng.u8(0..8) {
            0..=2 => [Account::Crashes; 2],
            3 => [Account::Crashes, Account::Exits],
            4 => [Account::Exits, Account::Denied],
            5 => [Account::Denied, Account::Crashes],
            6 => [Account::Unproven, Account::Crashes],
            _ => [Account::Unproven, Account::Sound],
        };
        let round_trip = Duration::from_millis(rng.u64(200..600));
        let far_server = rng.choice(shape.servers()).filter(|_| rng.bool());
        Self {
            accounts: accounts.to_vec(),
            broken_profile: (rng.u8(0..8) == 0).then_some(Profile::Farm),
            far_server: far_server.map(|server| (server, round_trip)),
        }
    }
}

impl Manner {
    pub(super) fn random(rng: &mut Rng) -> Self {
        let millis = Duration::from_millis;
        match rng.u8(0..20) {
            0..=2 => Self::Reloads(millis(rng.u64(300..3000))),
            3 | 4 => Self::OpensTwoTabs(millis(rng.u64(300..12_000))),
            5 => Self::WalksAway(millis(rng.u64(0..20))),
            6 | 7 => Self::WalksAway(millis(rng.u64(0..3000))),
            _ => Self::Straight,
        }
    }

    /// Returns the pause before a second request.
    pub fn repeats_after(self) -> Option<Duration> {
        match self {
            Self::Reloads(pause) | Self::OpensTwoTabs(pause) => Some(pause),
            Self::Straight | Self::WalksAway(_) => None,
        }
    }
}
