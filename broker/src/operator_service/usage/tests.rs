use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;

use pki::{NodeName, RemovedServer};
use proptest::prelude::*;
use proto::operator::Server;
use proto::usage::{KEPT_DAYS, Key, Periods, Report};
use proto::v1::{FormerName, UsageRequest, UsageResponse};
use tempfile::TempDir;

use super::activity::Activity;
use super::archive::WEEK;
use super::{Archive, Call, Collector};

const HOUR: u64 = 3600;
/// Tests count hours from here.
const EPOCH: u64 = 3000 * WEEK;

/// A server as the brokers list it, and its history. Times are hours.
#[derive(Clone)]
struct Listed {
    name: &'static str,
    /// `leaving` is a server that `leave` has emptied, and `mute` one that is ready but gives no answer.
    state: &'static str,
    begin: u64,
    /// Of the user ann.
    periods: &'static [[u64; 2]],
    former: Option<(&'static str, u64)>,
}

fn ready(name: &'static str, begin: u64, periods: &'static [[u64; 2]]) -> Listed {
    Listed {
        name,
        state: "ready",
        begin,
        periods,
        former: None,
    }
}

fn at(hour: u64) -> u64 {
    EPOCH + hour * HOUR
}

impl Listed {
    fn but(&self, state: &'static str) -> Self {
        Self {
            state,
            ..self.clone()
        }
    }

    fn status(&self) -> Server {
        let (state, reason) = match self.state {
            "leaving" => ("draining", proto::Drain::LEAVING),
            "mute" => ("ready", ""),
            state => (state, ""),
        };
        Server {
            node: self.name.to_owned(),
            state: state.to_owned(),
            reason: reason.to_owned(),
            since: at(self.begin),
            ..Server::default()
        }
    }

    /// As version 0.6.0 answers, unless the server has a former name.
    fn answer(&self, request: &UsageRequest) -> Result<UsageResponse, String> {
        if self.state == "mute" {
            return Err("refused".to_owned());
        }
        let mut periods = Periods::new(request.from..request.until);
        periods.set_begin(at(self.begin));
        for [start, end] in self.periods {
            periods.add("ann", "farm", at(*start)..at(*end));
        }
        let former = self.former.map(|(name, until)| FormerName {
            name: name.to_owned(),
            until: at(until),
        });
        Ok(UsageResponse {
            former_names: Vec::from_iter(former),
            ..periods.into()
        })
    }
}

struct OperatorHost {
    here: TempDir,
    removed: Vec<RemovedServer>,
}

impl OperatorHost {
    fn new() -> Self {
        // In memory, since each file is synced.
        let here = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir());
        Self {
            here: here.unwrap(),
            removed: Vec::new(),
        }
    }

    fn dir(&self) -> PathBuf {
        self.here.path().join("usage")
    }

    fn collector(&self, hour: u64) -> Collector {
        Collector::saving(&self.dir(), self.removed.clone(), at(hour)).unwrap()
    }

    async fn save(&self, hour: u64, farm: &[Listed]) {
        let mut collector = self.collector(hour);
        collector.expire().unwrap();
        let listed = Vec::from_iter(farm.iter().map(Listed::status));
        collector.save(&listed, &asking(farm)).await.unwrap();
    }

    async fn report(&self, hour: u64, farm: &[Listed]) -> String {
        report(self.collector(hour), [0, hour], farm).await
    }

    fn copy_from(&self, other: &Self, hour: u64) {
        let mut text = Vec::new();
        Archive::export(&other.dir(), &mut text).unwrap();
        let lines = std::io::BufRead::lines(&text[..]);
        let archive = Archive::open(&self.dir()).unwrap();
        archive.import(lines, at(hour)).unwrap();
    }
}

fn asking(farm: &[Listed]) -> impl Fn(&Server, UsageRequest) -> Call {
    |server, request| {
        let listed = farm.iter().find(|it| it.name == server.node).unwrap();
        Box::pin(std::future::ready(listed.answer(&request)))
    }
}

/// Returns the hours of each server, and what is lacking.
async fn report(collector: Collector, [from, until]: [u64; 2], farm: &[Listed]) -> String {
    let mut report = Report::new(&[Key::Server], vec![(String::new(), at(from)..at(until))]);
    let (listed, time) = (
        Vec::from_iter(farm.iter().map(Listed::status)),
        report.time(),
    );
    let add = |name: &str, answer| report.add(name, &answer);
    let lacking = collector
        .report(&listed, |_| true, time, &asking(farm), add)
        .await;
    let rows = report.rows().into_iter();
    let mut words = Vec::from_iter(rows.map(|row| format!("{} {}", row.names[0], row.hours())));
    words.extend(lacking.missing.keys().map(|name| format!("{name} missing")));
    for (name, gaps) in &lacking.gaps {
        let hour = |time| (time - EPOCH) / HOUR;
        words.extend(
            gaps.iter()
                .map(|it| format!("{name} lacks {}-{}", hour(it.from), hour(it.until))),
        );
    }
    assert_eq!(
        lacking.problem().is_some(),
        words.iter().any(|it| it.contains(['m', 'l']))
    );
    words.join(", ")
}

/// An hour, and the only server that the brokers list then.
type Moment<'a> = (u64, Option<&'a Listed>);

/// The timer runs at each of the hours but the last, at which the report is made.
#[tokio::test]
async fn hours_count_once_and_what_may_be_missing_is_named() {
    let old = ready("s1", 1, &[[2, 5], [160, 180]]);
    let new = ready("s1", 210, &[[211, 212]]);
    let guessing = ready("s1", 210, &[[2, 212]]);
    let from_backup = ready("s1", 1, &[[2, 5], [211, 212]]);
    let renamed = Listed {
        name: "s2",
        periods: &[[2, 5], [160, 180], [201, 212]],
        former: Some(("s1", 205)),
        ..old.clone()
    };
    let (left, down) = (old.but("leaving"), old.but("down"));
    let stories: [(&[Moment<'_>], &str); 14] = [
        (&[(220, Some(&old))], "s1 23"),
        (
            &[(170, Some(&old)), (171, Some(&old)), (220, Some(&old))],
            "s1 23",
        ),
        (&[(200, Some(&left)), (220, None)], "s1 23"),
        (
            &[
                (200, Some(&left)),
                (201, Some(&old.but("not ready"))),
                (220, Some(&down)),
            ],
            "s1 23",
        ),
        (
            &[
                (200, Some(&left)),
                (201, Some(&old)),
                (202, None),
                (220, None),
            ],
            "s1 23, s1 lacks 201-202",
        ),
        (&[(200, Some(&left)), (220, Some(&new))], "s1 24"),
        (
            &[
                (200, Some(&left)),
                (211, Some(&new.but("mute"))),
                (215, None),
                (220, None),
            ],
            "s1 23, s1 lacks 210-215",
        ),
        (
            &[(170, Some(&old)), (220, Some(&down))],
            "s1 13, s1 missing",
        ),
        (
            &[
                (170, Some(&old)),
                (175, Some(&down)),
                (190, None),
                (220, None),
            ],
            "s1 13, s1 lacks 170-190",
        ),
        (
            &[(170, Some(&old)), (190, None), (220, Some(&old))],
            "s1 23",
        ),
        (
            &[(200, Some(&old)), (211, Some(&new)), (220, Some(&new))],
            "s1 24, s1 lacks 200-210",
        ),
        (
            &[
                (200, Some(&old)),
                (211, Some(&guessing)),
                (220, Some(&guessing)),
            ],
            "s1 35, s1 lacks 200-210",
        ),
        (&[(200, Some(&old)), (220, Some(&from_backup))], "s1 24"),
        (
            &[
                (200, Some(&old)),
                (206, Some(&renamed)),
                (220, Some(&renamed)),
            ],
            "s1 27, s2 7",
        ),
    ];
    for (number, (story, expected)) in stories.into_iter().enumerate() {
        let host = OperatorHost::new();
        let farm = |server: &Option<&Listed>| Vec::from_iter(server.cloned());
        let ((end, last), earlier) = story.split_last().unwrap();
        for (hour, server) in earlier {
            host.save(*hour, &farm(server)).await;
        }
        let successor = OperatorHost::new();
        successor.copy_from(&host, *end);
        for _twice in 0..2 {
            assert_eq!(host.report(*end, &farm(last)).await, expected, "{number}");
            assert_eq!(
                successor.report(*end, &farm(last)).await,
                expected,
                "{number}"
            );
            host.copy_from(&successor, *end);
        }
    }
}

#[tokio::test]
async fn server_that_is_down_is_not_missed_for_the_time_that_is_saved() {
    let (host, server) = (OperatorHost::new(), ready("s1", 1, &[[2, 5]]));
    host.save(50, std::slice::from_ref(&server)).await;
    assert_eq!(
        report(host.collector(99), [0, 48], &[server.but("down")]).await,
        "s1 3"
    );
}

#[tokio::test]
async fn without_the_saved_usage_a_report_names_what_only_that_has() {
    let host = OperatorHost::new();
    let [s1, s2, s3] = ["s1", "s2", "s3"].map(|name| ready(name, 1, &[[2, 5]]));
    host.save(10, &[s1.clone(), s2.but("leaving"), s3.but("leaving")])
        .await;
    let farm = [s1, ready("s3", 12, &[[13, 14]]), ready("s4", 15, &[])];
    assert_eq!(host.report(20, &farm).await, "s1 3, s2 3, s3 4");
    let page = Collector::without_saved_usage(&host.dir(), Vec::new(), at(20)).unwrap();
    assert_eq!(
        report(page, [0, 20], &farm).await,
        "s1 3, s3 1, s2 lacks 1-10, s3 lacks 1-12"
    );
}

#[tokio::test]
async fn servers_that_were_removed_before_the_first_save_are_named() {
    let mut host = OperatorHost::new();
    let removed = [
        ("s1", 5, true),
        ("s2", 6, true),
        ("s3", 7, true),
        ("s4", 8, false),
        ("b2", 12, false),
    ];
    host.removed = Vec::from(removed.map(|(name, hour, was_server)| RemovedServer {
        node: NodeName::parse(name).unwrap(),
        time: at(hour),
        was_server,
    }));
    // The first has joined again with its disk, and the second with a new one.
    let farm = [ready("s1", 1, &[]), ready("s2", 7, &[])];
    host.save(10, &farm).await;
    assert_eq!(
        host.report(20, &farm).await,
        "s2 lacks 0-6, s3 lacks 0-7, s4 lacks 0-8"
    );
    assert_eq!(report(host.collector(20), [8, 20], &farm).await, "");
}

#[tokio::test]
async fn damaged_week_is_a_gap_until_the_server_tells_it_again() {
    let (host, server) = (OperatorHost::new(), ready("s1", 1, &[[2, 5], [170, 171]]));
    host.save(200, &[server.but("leaving")]).await;
    let week = host.dir().join(format!("weeks/s1/{EPOCH}"));
    fs::write(&week, "{").unwrap();
    let successor = OperatorHost::new();
    successor.copy_from(&host, 200);
    for host in [&host, &successor] {
        assert_eq!(host.report(210, &[]).await, "s1 1, s1 lacks 1-168");
        host.save(230, &[server.but("leaving")]).await;
        assert_eq!(host.report(240, &[]).await, "s1 4");
    }
    // Nothing can be stored, so only the answer counts.
    fs::remove_file(&week).unwrap();
    fs::create_dir(&week).unwrap();
    assert_eq!(host.report(250, &[server]).await, "s1 4");
}

#[tokio::test]
async fn saved_usage_is_private_and_expires_with_that_of_the_agents() {
    let host = OperatorHost::new();
    host.save(60, &[ready("s1", 1, &[[2, 5], [30, 31]]).but("leaving")])
        .await;
    let mode = |path| {
        host.dir()
            .join(path)
            .metadata()
            .unwrap()
            .permissions()
            .mode()
            & 0o777
    };
    assert_eq!(
        [mode("weeks"), mode("servers"), mode("servers/s1")],
        [0o700, 0o755, 0o644]
    );
    let record = host.dir().join("servers/s1");
    assert!(!fs::read_to_string(&record).unwrap().contains("ann"));
    for (day, expected) in [(0, "s1 4"), (1, "s1 1"), (2, "")] {
        let hour = (KEPT_DAYS + day) * 24;
        host.save(hour, &[]).await;
        assert_eq!(host.report(hour, &[]).await, expected);
    }
    host.save((KEPT_DAYS + 3) * 24, &[]).await;
    assert!(!record.exists() && !host.dir().join("weeks/s1").exists());
}

#[test]
fn directory_that_others_can_change_is_refused() {
    let host = OperatorHost::new();
    fs::set_permissions(host.here.path(), fs::Permissions::from_mode(0o777)).unwrap();
    let refusal = Archive::open(&host.dir()).unwrap_err().to_string();
    assert!(
        refusal.contains("other accounts") && !host.dir().exists(),
        "{refusal}"
    );
}

/// Each period has a user, a profile, a start and a length.
fn activity(periods: &[(u8, u8, u64, u64)]) -> Activity {
    let mut answer = Periods::new(0..99);
    for (user, profile, start, length) in periods {
        answer.add(
            &user.to_string(),
            &profile.to_string(),
            *start..start + length,
        );
    }
    Activity::of_answer(UsageResponse::from(answer).series, 0)
}

fn sessions_by_user_and_second(activity: &Activity) -> BTreeMap<(String, u32), u32> {
    let mut counts = BTreeMap::new();
    for series in activity.to_answer([0, 99]).series {
        for second in series.pairs().flat_map(|[start, end]| start..end) {
            *counts.entry((series.user.clone(), second)).or_default() += 1;
        }
    }
    counts
}

proptest! {
    #[test]
    fn merged_activity_has_the_larger_number_of_sessions(
        sides in proptest::array::uniform2(proptest::collection::vec((0..2_u8, 0..2_u8, 0..20_u64, 0..9_u64), 0..8)),
    ) {
        let [older, newer] = sides.map(|periods| activity(&periods));
        let mut expected = sessions_by_user_and_second(&older);
        for (key, count) in sessions_by_user_and_second(&newer) {
            let larger = expected.entry(key).or_default();
            *larger = count.max(*larger);
        }
        let merged = older.merge(&newer);
        prop_assert_eq!(&sessions_by_user_and_second(&merged), &expected);
        let pieces = merged.split(7).into_values();
        let rejoined = pieces.fold(Activity::default(), |all, piece| all.merge(&piece));
        prop_assert_eq!(sessions_by_user_and_second(&rejoined), expected);
    }
}
