//! Tests of what the agent learns about profiles, and of its warning.

use std::time::Duration;

use proto::{
    Code, GROWTH_TIME, MAX_DEMAND_PROFILES, MAX_MEASURED_USERS, ProfileDemand, SessionId,
    SessionProfileId,
};
use runtime::Clock;

use super::{Root, time, user};
use crate::host::load::{
    GroupMemory, GroupSample, HostMemory, LoadMonitor, Meter, NEEDS_FILE, Needs, Sample,
    SampleReader,
};
use crate::inventory::{LiveSession, Measurement};

/// A user, a profile, the age of the session in minutes, and the GB that the user needs. Negative GB: it is suspended.
type Row<'a> = (&'a str, &'a str, u64, i64);

/// Measures a server of 100 GB at this minute.
fn measure(meter: &mut Meter, minute: u64, rows: &[Row<'_>]) -> Measurement {
    let mut sample = Sample {
        cores: 8,
        mhz: 2400,
        ..Sample::default()
    };
    let mut sessions = Vec::new();
    let mut used = 0;
    for (name, profile, minutes, gb) in rows {
        let age = Duration::from_secs(60 * minutes);
        sessions.push(LiveSession {
            id: SessionId::parse(&format!("{name}-{profile}")).unwrap(),
            user: user(name),
            profile: SessionProfileId::parse(profile).ok(),
            age,
            active: (*gb > 0).then_some(age),
        });
        let memory = GroupMemory {
            resident: gb.unsigned_abs() * GB,
            ..GroupMemory::default()
        };
        used += memory.resident;
        let slice = GroupSample {
            // Half a core.
            cpu_time: Some(Duration::from_secs(30 * minute)),
            core_limit: None,
            memory: Some(memory),
        };
        sample.users.insert(user(name), slice);
    }
    sample.memory = HostMemory {
        total: 100 * GB,
        available: (100 * GB).saturating_sub(used),
        ..HostMemory::default()
    };
    meter.measure(sample, &sessions, time(60 * minute))
}

const GB: u64 = 1_000_000_000;

/// Returns a meter that has seen these sessions for ten minutes, and its last measurement.
fn after_ten_minutes(rows: &[Row<'_>]) -> (Meter, Measurement) {
    let mut meter = Meter::default();
    measure(&mut meter, 0, rows);
    let last = measure(&mut meter, 10, rows);
    (meter, last)
}

/// Returns the number of measured users, and the typical and the largest size in GB.
fn sizes(row: &ProfileDemand) -> (u32, f64, f64) {
    let (typical, largest) = (row.typical.memory_gb(), row.largest.memory_gb());
    (row.measured_users, typical, largest)
}

#[test]
fn only_grown_running_sessions_of_one_profile_are_measured() {
    let young = GROWTH_TIME.as_secs() / 60 - 1;
    let (_, last) = after_ten_minutes(&[
        ("alice", "cad", 120, 4),
        ("bob", "cad", 600, 6),
        ("carol", "cad", young, 9),
        ("dave", "cad", 600, -1),
        ("erin", "cad", 600, 20),
        ("erin", "office", 600, 20),
        ("frank", "", 600, 20),
        ("grace", "cad", 119, 1),
    ]);
    let [cad] = &last.profiles[..] else {
        panic!("{last:?}")
    };
    assert_eq!(sizes(cad), (2, 5.0, 9.0));
    assert_eq!(cad.typical.millicores, 500);
    let young = Vec::from_iter(
        last.young
            .iter()
            .map(|(id, it)| (id.as_str(), it.memory_mb)),
    );
    assert_eq!(young, [("carol-cad", 9000)]);
}

/// Lets a user work for so many minutes, with the GB that `size` gives for each. Returns the report after the logout.
fn visit(
    meter: &mut Meter,
    name: &str,
    start: u64,
    minutes: u64,
    size: fn(u64) -> i64,
) -> ProfileDemand {
    for minute in 0..minutes {
        measure(
            meter,
            start + minute,
            &[(name, "cad", minute, size(minute))],
        );
    }
    measure(meter, start + minutes, &[]).profiles.remove(0)
}

#[test]
fn session_counts_with_the_size_that_it_reaches_and_tells_when_it_grew() {
    let mut meter = Meter::default();
    // It loads its data after 35 minutes, and closes its program before the logout.
    let lesson = |minute| if (35..80).contains(&minute) { 5 } else { 1 };
    let row = visit(&mut meter, "alice", 0, 90, lesson);
    assert_eq!(sizes(&row), (1, 5.0, 5.0));
    let growth = Vec::from_iter(row.stages.iter().map(|it| (it.typical_mb + 50) / 100));
    assert_eq!(growth, [0, 40, 0, 0, 0, 0, 0, 0, 0]);

    let (read, n_skipped) = Needs::parse(&meter.needs().to_string());
    let after_restart = measure(&mut Meter::new(read), 99, &[]).profiles;
    assert_eq!((&after_restart[..], n_skipped), (&[row][..], 0));

    // A later session replaces the record, and a spike of a minute hardly counts.
    let row = visit(&mut meter, "alice", 1000, 90, |minute| {
        if minute == 50 { 6 } else { 2 }
    });
    assert!(
        row.measured_users == 1 && row.typical.memory_mb < 3500,
        "{row:?}"
    );
}

#[test]
fn user_has_the_same_tag_on_each_server_and_shares_it_with_many() {
    let tag = |name: &str| after_ten_minutes(&[(name, "cad", 600, 1)]).1.profiles[0].users[0].tag;
    assert_eq!(tag("alice"), tag("alice"));
    let tags = Vec::from_iter((0..2000).map(|n| tag(&format!("user{n}"))));
    let n_equal = tags.iter().filter(|other| **other == tag("alice")).count();
    assert!((2..30).contains(&n_equal), "{n_equal}");
}

#[test]
fn cpu_demand_is_unknown_without_accounting() {
    let mut meter = Meter::default();
    let sessions = [LiveSession {
        id: SessionId::parse("alice-50").unwrap(),
        user: user("alice"),
        profile: SessionProfileId::parse("cad").ok(),
        age: Duration::from_hours(5),
        active: Some(Duration::from_hours(5)),
    }];
    let mut millicores = |minute: u64, cpu_time| {
        let memory = Some(GroupMemory {
            resident: GB,
            ..GroupMemory::default()
        });
        let users = [(
            user("alice"),
            GroupSample {
                cpu_time,
                core_limit: None,
                memory,
            },
        )]
        .into();
        let sample = Sample {
            mhz: 2400,
            users,
            ..Sample::default()
        };
        meter.measure(sample, &sessions, time(60 * minute)).profiles[0]
            .typical
            .millicores
    };
    assert_eq!([0, 10].map(|minute| millicores(minute, None)), [0, 0]);
    // An idle session is told from an unknown one.
    assert_eq!(
        [20, 30].map(|minute| millicores(minute, Some(Duration::ZERO))),
        [0, 1]
    );
}

#[test]
fn needs_are_kept_for_five_weeks_and_within_bounds() {
    let (mut meter, _) = after_ten_minutes(&[("alice", "cad", 600, 4)]);
    let day = 24 * 60;
    measure(&mut meter, 11, &[]);
    assert_eq!(measure(&mut meter, 34 * day, &[]).profiles.len(), 1);
    assert_eq!(measure(&mut meter, 36 * day, &[]).profiles, []);

    for n in 1..200 {
        let (name, profile) = (format!("user{n}"), format!("profile{n}"));
        let rows = [(&*name, "cad", 600, 4), ("alice", &profile, 600, 1)];
        measure(&mut meter, 36 * day + n, &rows);
    }
    let profiles = measure(&mut meter, 37 * day, &[]).profiles;
    assert_eq!(profiles.len(), MAX_DEMAND_PROFILES);
    assert_eq!(sizes(&profiles[0]), (MAX_MEASURED_USERS, 4.0, 4.0));
    let saved = meter.needs().to_string();
    assert!(
        saved.contains("profile199\t")
            && saved.contains("\tuser199\t")
            && !saved.contains("user1\t")
    );
}

#[tokio::test]
async fn needs_survive_a_restart_and_a_damaged_line() {
    let (root, state) = (Root::server(), tempfile::tempdir().unwrap());
    let start = || {
        let reader = SampleReader::new(root.0.path().to_owned(), None);
        let (clock, _) = Clock::manual(runtime::UnixTime::since_unix_epoch(time(3600).since_epoch));
        LoadMonitor::new(reader, state.path(), clock)
    };
    let mut monitor = start();
    (monitor.meter, _) = after_ten_minutes(&[("alice", "cad", 600, 4), ("bob", "cad", 600, 6)]);
    monitor.save();
    let file = state.path().join(NEEDS_FILE);
    let saved = std::fs::read_to_string(&file).unwrap();
    assert_eq!(
        saved.lines().next(),
        Some("cad\talice\t4000\t500\t600\t1800000600")
    );
    assert_eq!(
        sizes(&start().measure(&[]).unwrap().profiles[0]),
        (2, 5.0, 6.0)
    );

    std::fs::write(&file, saved.replace("4000", "\0\0")).unwrap();
    assert_eq!(
        sizes(&start().measure(&[]).unwrap().profiles[0]),
        (1, 6.0, 6.0)
    );
}

#[test]
fn memory_that_is_short_for_five_minutes_is_a_problem() {
    let full = [
        ("alice", "cad", 60, 2),
        ("bob", "cad", 60, -30),
        ("carol", "cad", 60, 54),
        ("dave", "cad", 60, -10),
    ];
    let mut meter = Meter::default();
    let mut shortage = |minute, rows| measure(&mut meter, minute, rows).shortage;
    for (minute, rows) in [(0, &full[..]), (4, &full[1..]), (5, &full), (9, &full)] {
        assert_eq!(shortage(minute, rows), None, "minute {minute}");
    }
    let problem = shortage(10, &full).unwrap();
    assert_eq!(problem.code, Code::MemoryShort);
    assert_eq!(
        problem.text,
        "memory is short: 96.0 GB of 100.0 GB are needed; suspended sessions hold 40.0 GB; \
         the largest users are carol 54.0 GB, bob 30.0 GB, dave 10.0 GB"
    );
    assert_eq!(shortage(11, &full), Some(problem));
    assert_eq!(shortage(12, &full[1..]), None);
}

#[test]
fn released_needs_are_read_whole() {
    let released = include_str!("../../../../../tests/data/released/1fef7a42/agent-state/needs");
    let (needs, n_skipped) = Needs::parse(released);
    assert_eq!((needs.to_string().as_str(), n_skipped), (released, 0));
}
