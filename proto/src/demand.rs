//! What the sessions of each profile need, as agents measure it and brokers combine it.

use std::iter::Sum;
use std::sync::Arc;
use std::time::Duration;

pub use crate::v1::{Resources, Stage};
use crate::{SessionProfileId, v1};

/// One server's report on the profiles that it runs or has lately run, at most [`MAX_DEMAND_PROFILES`].
pub type Demand = Arc<[ProfileDemand]>;

/// What the sessions of one profile need on one server.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProfileDemand {
    /// None for xpra, and for sessions that were started without a broker.
    pub profile: Option<SessionProfileId>,
    /// The number of reservations.
    pub reserved: u32,
    /// The number of sessions that are younger than [`GROWTH_TIME`].
    pub young: u32,
    /// What the young sessions use now, in total.
    pub young_use: Resources,
    /// The most memory, and the most CPU, of any measured user or current session.
    pub largest: Resources,
    /// The number of users whose grown sessions were measured, at most [`MAX_MEASURED_USERS`].
    pub measured_users: u32,
    /// The mean of these users. No millicores if their CPU demand is unknown.
    pub typical: Resources,
    /// Each of these users. Empty if the agent has the previous release.
    pub users: Vec<MeasuredUser>,
    /// The sessions that are no longer young, by their [`stage_at`]. Missing stages have none.
    pub stages: Vec<Stage>,
}

/// What the last session of one user has needed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MeasuredUser {
    /// The same for a user on all servers. Many accounts share each value, so it names nobody.
    pub tag: u8,
    /// The memory that it reached, and its mean CPU demand. No millicores if that is unknown.
    pub need: Resources,
}

/// Returns the index of the stage of a session with this age. None while it is young, and [`N_STAGES`] after the last one.
pub fn stage_at(age: Duration) -> Option<usize> {
    (age >= GROWTH_TIME)
        .then(|| STAGE_ENDS.partition_point(|hours| age.as_secs_f64() >= hours * 3600.0))
}

impl Resources {
    /// Converts from 10^9 bytes and reference cores.
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "the cast of a float to an integer saturates"
    )]
    pub fn from_gb_and_cores(memory_gb: f64, cores: f64) -> Self {
        Self {
            memory_mb: (memory_gb * 1000.0).round() as u32,
            millicores: (cores * 1000.0).round() as u32,
        }
    }

    /// Returns the memory in 10^9 bytes.
    pub fn memory_gb(self) -> f64 {
        f64::from(self.memory_mb) / 1000.0
    }

    /// Returns the CPU demand in reference cores.
    pub fn cores(self) -> f64 {
        f64::from(self.millicores) / 1000.0
    }

    /// Returns the larger amount of each resource.
    #[must_use]
    pub fn max(self, other: Self) -> Self {
        Self {
            memory_mb: self.memory_mb.max(other.memory_mb),
            millicores: self.millicores.max(other.millicores),
        }
    }
}

/// The weighted mean of needs. One without millicores says nothing about CPU demand.
#[derive(Clone, Copy, Debug, Default)]
pub struct MeanNeed {
    /// Each is a weighted sum, and the sum of the weights.
    memory_gb: (f64, f64),
    cores: (f64, f64),
}

impl MeanNeed {
    pub fn add(&mut self, need: Resources, weight: u32) {
        let add = |(sum, weights): (f64, f64), value: f64| {
            (sum + value * f64::from(weight), weights + f64::from(weight))
        };
        self.memory_gb = add(self.memory_gb, need.memory_gb());
        if need.millicores > 0 {
            self.cores = add(self.cores, need.cores());
        }
    }

    pub fn is_empty(&self) -> bool {
        self.memory_gb.1 == 0.0
    }

    /// What is unknown is zero.
    pub fn get(&self) -> Resources {
        let mean = |(sum, weights): (f64, f64)| sum / weights.max(1.0);
        Resources::from_gb_and_cores(mean(self.memory_gb), mean(self.cores))
    }
}

impl FromIterator<(Resources, u32)> for MeanNeed {
    fn from_iter<I: IntoIterator<Item = (Resources, u32)>>(needs: I) -> Self {
        let mut mean = Self::default();
        for (need, weight) in needs {
            mean.add(need, weight);
        }
        mean
    }
}

impl Sum for Resources {
    fn sum<I: Iterator<Item = Self>>(parts: I) -> Self {
        parts.fold(Self::default(), |sum, part| Self {
            memory_mb: sum.memory_mb.saturating_add(part.memory_mb),
            millicores: sum.millicores.saturating_add(part.millicores),
        })
    }
}

/// Returns the weighted mean of values that are not negative, after limiting outliers. None if nothing has weight.
///
/// Among three or more values, a single one cannot move the mean beyond twice the largest of the others, or below half the
/// smallest, whatever its weight. A few large ones count with at most eight times the median.
pub fn robust_mean(values: impl IntoIterator<Item = (f64, u32)>) -> Option<f64> {
    let weighted = values.into_iter().filter(|(_, weight)| *weight > 0);
    let mut values = Vec::from_iter(weighted.map(|(value, weight)| (value, f64::from(weight))));
    values.sort_unstable_by(|a, b| a.0.total_cmp(&b.0).then(a.1.total_cmp(&b.1)));
    if let [(least, _), (second, _), _, ..] = &mut values[..] {
        *least = least.max(*second / MAX_STEP);
    }
    if let [.., _, (second, _), (most, _)] = &mut values[..] {
        *most = most.min(*second * MAX_STEP);
    }
    let total: f64 = values.iter().map(|(_, weight)| weight).sum();
    let mut below = 0.0;
    let (median, _) = values.iter().find(|(_, weight)| {
        below += weight;
        below > total / 2.0
    })?;
    let limited = |(value, weight): &(f64, f64)| value.min(MAX_MEDIANS * median) * weight;
    Some(values.iter().map(limited).sum::<f64>() / total)
}

pub(crate) fn demand_to_wire(demand: &Demand) -> v1::Demand {
    let to_wire = |row: &ProfileDemand| v1::ProfileDemand {
        profile: String::from_iter(row.profile.as_ref().map(SessionProfileId::as_str)),
        reserved: row.reserved,
        young: row.young,
        young_use: Some(row.young_use),
        largest: Some(row.largest),
        measured_users: row.measured_users,
        typical: Some(row.typical),
        user_tags: row.users.iter().map(|user| user.tag).collect(),
        user_memory_mb: row.users.iter().map(|user| user.need.memory_mb).collect(),
        user_millicores: row.users.iter().map(|user| user.need.millicores).collect(),
        stages: row.stages.clone(),
    };
    v1::Demand {
        profiles: demand.iter().map(to_wire).collect(),
    }
}

/// Keeps one row for each profile, so that a server has only one say in what it needs.
pub(crate) fn demand_from_wire(wire: &v1::Demand) -> Demand {
    let from_wire = |row: &v1::ProfileDemand| ProfileDemand {
        profile: SessionProfileId::parse(&row.profile).ok(),
        reserved: row.reserved,
        young: row.young,
        young_use: row.young_use.unwrap_or_default(),
        largest: row.largest.unwrap_or_default(),
        measured_users: row.measured_users.min(MAX_MEASURED_USERS),
        typical: row.typical.unwrap_or_default(),
        users: users_from_wire(row),
        stages: row.stages.iter().take(N_STAGES).copied().collect(),
    };
    let rows = wire.profiles.iter().take(MAX_DEMAND_PROFILES);
    let mut rows = Vec::from_iter(rows.map(from_wire));
    rows.sort_by(|a, b| a.profile.cmp(&b.profile));
    rows.dedup_by(|a, b| a.profile == b.profile);
    rows.into()
}

fn users_from_wire(row: &v1::ProfileDemand) -> Vec<MeasuredUser> {
    let needs = row.user_memory_mb.iter().zip(&row.user_millicores);
    let user = |(&tag, (&memory_mb, &millicores)): (&u8, (&u32, &u32))| MeasuredUser {
        tag,
        need: Resources {
            memory_mb,
            millicores,
        },
    };
    let users = row.user_tags.iter().zip(needs).map(user);
    users.take(MAX_MEASURED_USERS as usize).collect()
}

/// A session is young for this long after its start. By then, its user has usually started their programs.
pub const GROWTH_TIME: Duration = Duration::from_secs(15 * 60);

/// The ages in hours at which the stages end. They suit sessions that grow for minutes as well as for days. The later ones end
/// at night, so that a day's growth is known the next morning.
const STAGE_ENDS: [f64; N_STAGES] = [0.5, 1.0, 2.0, 4.0, 8.0, 18.0, 42.0, 66.0, 168.0];
pub const N_STAGES: usize = 9;

/// A session tells what its user needs once it has ended, or has passed this many stages: a class may load its data late.
pub const EARLY_STAGES: usize = 3;

/// The utilisation above which memory is short. The kernel needs the rest for its caches.
pub const FULL_MEMORY: f64 = 0.95;

/// Operators are warned when memory has been short for this long.
pub const SHORTAGE_TIME: Duration = Duration::from_secs(5 * 60);

/// Each state of a server repeats its report, and brokers keep it for thousands of servers.
pub const MAX_DEMAND_PROFILES: usize = 64;

/// Of one profile on one server. More would hardly improve a mean.
pub const MAX_MEASURED_USERS: u32 = 64;

/// How far the most extreme value may be from the next one, as a factor.
const MAX_STEP: f64 = 2.0;

/// High enough that a minority of servers with heavy users still raises the mean.
const MAX_MEDIANS: f64 = 8.0;

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::{prop_assert, proptest};

    use super::{MAX_DEMAND_PROFILES, MAX_MEASURED_USERS, demand_from_wire, robust_mean};
    use crate::v1;

    #[test]
    fn mean_limits_only_outliers() {
        type Row = (&'static [(f64, u32)], Option<f64>);
        let rows: [Row; 7] = [
            (&[], None),
            (&[(5.0, 0)], None),
            (&[(5.0, 1)], Some(5.0)),
            (&[(1.0, 1), (2.0, 2), (3.0, 1)], Some(2.0)),
            (&[(1.0, 1), (1.0, 2), (900.0, 1)], Some(1.25)),
            (&[(0.0, 2), (4.0, 1), (4.0, 1)], Some(3.0)),
            (&[(1.0, 6), (1.0, 6), (900.0, 1), (900.0, 1)], Some(2.0)),
        ];
        for (values, expected) in rows {
            assert_eq!(robust_mean(values.iter().copied()), expected, "{values:?}");
        }
    }

    #[test]
    fn report_of_a_server_is_bounded() {
        let row = |n: usize| v1::ProfileDemand {
            profile: format!("p{n}"),
            measured_users: u32::MAX,
            user_tags: vec![1; 999],
            user_memory_mb: vec![1; 999],
            user_millicores: vec![1; 999],
            stages: vec![v1::Stage::default(); 999],
            ..v1::ProfileDemand::default()
        };
        let parse = |profiles| demand_from_wire(&v1::Demand { profiles });
        assert_eq!(
            parse((0..999).map(row).collect()).len(),
            MAX_DEMAND_PROFILES
        );
        let repeated = parse([1, 2, 1, 1].map(row).into());
        let weights = Vec::from_iter(repeated.iter().map(|row| row.measured_users));
        assert_eq!(weights, [MAX_MEASURED_USERS; 2]);
        assert_eq!(
            (repeated[0].users.len(), repeated[0].stages.len()),
            (64, super::N_STAGES)
        );
    }

    proptest! {
        #[test]
        fn single_value_cannot_move_the_mean_far(
            others in vec((0.1..50.0, 1..=64_u32), 2..20),
            outlier in proptest::prop_oneof![0.0..0.1, 0.0..1e9],
            weight in 1..=u32::MAX,
        ) {
            let values = || others.iter().map(|(value, _)| *value);
            let (least, most) = (values().fold(f64::MAX, f64::min), values().fold(0.0, f64::max));
            let mean = robust_mean(others.iter().copied().chain([(outlier, weight)])).unwrap();
            prop_assert!((0.499 * least..=2.001 * most).contains(&mean), "{mean}");
        }
    }
}
