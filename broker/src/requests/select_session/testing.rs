//! Plays selections from the tables in `tests.rs`.
//!
//! A farm is a list like `s1 down suspended; s2`, in which each server can have these words:
//!
//! * its state: `relayed`, `disconnected`, `down`, `legacy` or `legacy-silent`; `draining`, `closed`, `no-browsers`,
//!   `stopped`
//! * what alice has there: `running`, `suspended`, `other-profile`, `other-running`, `reserved`; `capital` for a session of Alice
//! * `bob` for a session of another user

use std::time::Duration;

use proto::v1::ClientKind;
use proto::{AtDeadline, Deadline, Drain, NodeState, Readiness, SessionProfileId, SessionRecord};
use tokio::time::Instant;

use super::action::{Action, AdmitTimeout, Answer, Call, Cause, Effect, Now};
use super::facts::{Applicant, Client, Facts, Policy};
use super::selection::Selection;
use crate::config::Offered;
use crate::farm::agents::{Admission, AskError, LONGEST_TIMEOUT, Refusal, Verdict};
use crate::farm::peers::claims::{Competitors, SlotRequest};
use crate::farm::view::State;
use crate::farm::view::testing::{TestServer, node, snapshot, state, user, view_with};
use crate::legacy_agents::testing::agent;
use crate::legacy_agents::{CallError, LegacyServer};
use crate::placement::PlacementKey;
use crate::profiles::SessionProfiles;
use crate::requests::selected::NewSession;
use crate::requests::wanted_desktop::WantedDesktop;

/// Gives each selection the answers in its row, and compares the calls and the result.
pub(super) fn check(settings: &str, rows: &[(&str, &str)]) {
    let mut wrong = Vec::new();
    for (farm, expected) in rows {
        let calls = expected.split(" => ").next().unwrap().split(", ");
        let answers: Vec<&str> = calls
            .filter_map(|call| Some(call.split_once(": ")?.1))
            .collect();
        let found = with_facts(settings, farm, |facts, now| play(facts, now, &answers));
        if found != *expected {
            wrong.push(format!(
                "{settings} {farm}\n  expected {expected}\n  found    {found}"
            ));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

fn play(facts: Facts<'_>, mut now: Now, answers: &[&str]) -> String {
    if let Some(node) = facts.find_unfit_server() {
        return format!(" => unfit {node}");
    }
    let legacy = facts.legacy;
    let mut selection = Selection::begin(facts, now);
    let (mut calls, mut answer, mut remark) = (Vec::new(), None, "");
    let result = loop {
        let (effects, action) = selection.next(answer, now);
        if effects
            .iter()
            .any(|effect| matches!(effect, Effect::CountSecondDesktop))
        {
            remark = ", second desktop";
        }
        match action {
            Action::Call(call) => {
                let Some(word) = answers.get(calls.len()) else {
                    break format!("another call: {}", describe(&call));
                };
                calls.push(format!("{}: {word}", describe(&call)));
                if matches!(call, Call::Suspend(..) | Call::SuspendLegacy(..)) {
                    now.instant += Duration::from_secs(11);
                }
                if *word == "timeout" && matches!(call, Call::Admit(_, _, AdmitTimeout::Longest)) {
                    now.instant += LONGEST_TIMEOUT;
                }
                answer = Some(answer_with(call, word, legacy));
            }
            Action::Select(selected) if selected.resume.is_empty() => {
                break format!("new on {}", selected.server.host);
            }
            Action::Select(selected) => {
                let servers = join(selected.resume.iter().map(|record| &record.server));
                break match selected.new_session {
                    NewSession::Here => format!("resume on {servers}"),
                    NewSession::On(other, _) => {
                        format!("resume on {servers}, or new on {}", other.host)
                    }
                    NewSession::Refused => format!("resume on {servers}, nothing new"),
                };
            }
            Action::Refuse(none) => {
                break match none.cause {
                    Cause::Unavailable => "no server".to_owned(),
                    Cause::Limit => "limit".to_owned(),
                    Cause::Contested => "contested".to_owned(),
                    Cause::WaitingFor(node) => format!("wait for {node}"),
                };
            }
        }
    };
    format!("{} => {result}{remark}", calls.join(", "))
}

fn describe(call: &Call<'_>) -> String {
    match call {
        Call::Admit(server, attempt, wait) => {
            let options = [
                (attempt.forced, " forced"),
                (attempt.only_new, " new"),
                (attempt.only_existing, " existing"),
                (*wait == AdmitTimeout::Longest, " patiently"),
                (matches!(wait, AdmitTimeout::WhileAlive(_)), " again"),
            ];
            let options = options
                .into_iter()
                .filter_map(|(is_set, word)| is_set.then_some(word));
            format!("admit {}{}", server.view.node, options.collect::<String>())
        }
        Call::Suspend(server, _) => format!("suspend {}", server.view.node),
        Call::SuspendLegacy(server, _) => format!("suspend {}", server.node),
        Call::ListSessions(servers) => format!(
            "list {}",
            join(servers.iter().map(|server| &server.view.node))
        ),
        Call::ProbeHosts(probes) => {
            format!("probe {}", join(probes.iter().map(|probe| probe.node)))
        }
        Call::Ping(servers) => format!("ping {}", servers.len()),
        Call::Compete(_) => "compete".to_owned(),
        Call::AwaitLegacy => "await".to_owned(),
        Call::FindOpenHost(hosts) => format!("find {}", join(hosts.iter().map(|host| &host.name))),
        Call::ExpectSession(host) => format!("expect {}", host.name),
    }
}

fn answer_with<'a>(call: Call<'a>, word: &str, legacy: &'a [LegacyServer<'a>]) -> Answer<'a> {
    let failure = || AskError::Failed {
        node: node("s1"),
        status: Box::new(tonic::Status::internal("failed")),
    };
    let listed = |server: &str| (word != "failed").then(|| records(server, &[word]));
    match call {
        Call::Admit(server, ..) => {
            let node = server.view.node.clone();
            let verdict = match word {
                "timeout" => Err(AskError::TimedOut {
                    node,
                    limit: Duration::ZERO,
                }),
                "failed" => Err(failure()),
                "denied" => Err(AskError::Failed {
                    node,
                    status: Box::new(tonic::Status::permission_denied("no rule")),
                }),
                "start-failed" => Ok(Verdict::Refused(Refusal::StartFailed)),
                "no-account" => Ok(Verdict::Refused(Refusal::NoAccount)),
                "slot" => Ok(Verdict::Admitted),
                "ended" => Ok(Verdict::Refused(Refusal::NoSession)),
                "not-ready" => Ok(Verdict::Refused(Refusal::NotReady)),
                "draining" => Ok(Verdict::Refused(Refusal::Draining)),
                "crowded" => Ok(Verdict::Refused(Refusal::Crowded)),
                "foreign" => Ok(Verdict::Resume(records(node.as_str(), &["bob"]))),
                state => Ok(Verdict::Resume(records(node.as_str(), &[state]))),
            };
            let mut state = server.view.state.clone();
            if word == "draining" {
                state.readiness = Readiness::Draining(Drain::default());
            }
            Answer::Admit(verdict.map(|verdict| Admission { state, verdict }))
        }
        Call::Suspend(..) => Answer::Suspend((word == "ok").then_some(()).ok_or_else(failure)),
        Call::SuspendLegacy(server, _) => {
            Answer::SuspendLegacy(listed(server.node.as_str()).ok_or(CallError::Busy))
        }
        Call::ListSessions(servers) => {
            let answers = servers.into_iter().map(|server| {
                (
                    server,
                    listed(server.view.node.as_str()).ok_or_else(failure),
                )
            });
            Answer::ListSessions(answers.collect())
        }
        Call::Ping(servers) => Answer::Ping(
            servers
                .iter()
                .map(|server| &server.view.node)
                .filter(|node| node.as_str() == word)
                .collect(),
        ),
        Call::ProbeHosts(probes) => Answer::ProbeHosts(
            probes
                .iter()
                .map(|probe| probe.node)
                .filter(|node| node.as_str() == word)
                .collect(),
        ),
        Call::Compete(_) => {
            let claim = SlotRequest {
                ticket: 1,
                user: user(word),
                profile: profile_id("p"),
            };
            let claims = Vec::from_iter((word != "none").then_some(claim));
            Answer::Compete(Competitors {
                claims,
                admitted: Vec::new(),
            })
        }
        Call::AwaitLegacy => Answer::AwaitLegacy(
            legacy
                .iter()
                .find(|server| server.node.as_str() == word)
                .map(|server| (server, Vec::new())),
        ),
        Call::FindOpenHost(hosts) => {
            Answer::FindOpenHost(hosts.into_iter().find(|host| host.name == word))
        }
        Call::ExpectSession(_) => Answer::ExpectSession,
    }
}

/// Builds the facts of a login of alice from 10.1.0.7. The profile has the servers up to s7. The settings `command=` and
/// `other=` give the commands of this profile and of the other one, with `+` for a blank.
pub(super) fn with_facts<T>(
    settings: &str,
    farm: &str,
    test: impl FnOnce(Facts<'_>, Now) -> T,
) -> T {
    let has = |word| settings.split(' ').any(|setting| setting == word);
    let number = |key: &str| {
        settings
            .split(' ')
            .find_map(|setting| setting.strip_prefix(key)?.parse::<u32>().ok())
    };
    let servers: Vec<Vec<&str>> = farm
        .split("; ")
        .map(|server| server.split(' ').collect())
        .collect();
    let hosts: Vec<&str> = servers
        .iter()
        .map(|words| words[0])
        .filter(|name| *name < "s8")
        .collect();
    let limit = number("profile-limit=")
        .map_or_else(String::new, |max| format!("broker-max-sessions={max}"));
    let kind = format!(
        "rootless={}\npublished={}",
        has("rootless"),
        has("published")
    );
    let prefer = settings.split_once("prefer=").map_or("", |(_, list)| list);
    let hosts = hosts.join(",");
    let command = |key: &str| {
        let mut words = settings.split(' ');
        let command = words.find_map(|word| word.strip_prefix(key))?;
        Some(format!("command={}", command.replace('+', " ")))
    };
    let own = command("command=").unwrap_or_default();
    let other =
        command("other=").map_or_else(String::new, |line| format!("[other]\nhost=s1\n{line}"));
    let text = format!(
        "[p]\nname=P\nhost={hosts}\n{kind}\n{limit}\n{own}\nbroker-prefer={prefer}\n{other}"
    );
    let (profiles, _) = SessionProfiles::parse("file", &text).unwrap();
    let profile = profiles.get("p").unwrap();
    let (legacy, mesh): (Vec<_>, Vec<_>) = servers
        .iter()
        .partition(|words| words.iter().any(|word| word.starts_with("legacy")));
    let legacy = legacy.into_iter().map(|words| LegacyServer {
        host: profile
            .hosts
            .iter()
            .find(|host| host.name == words[0])
            .unwrap(),
        node: node(words[0]),
        agent: agent("/agent".to_owned()),
        state: state(0, 0, 0),
        sessions: words.contains(&"legacy").then(|| records(words[0], words)),
    });
    let legacy: Vec<_> = legacy.collect();
    let start = Instant::now();
    let view = view_with(
        mesh.into_iter().map(|words| mesh_server(words)).collect(),
        start,
    );
    let only = WantedDesktop::Only(records("s1", &["suspended"]).remove(0).id);
    let clients = [
        ("choosing", Client::Choosing),
        ("browser", Client::Browser(&WantedDesktop::Any)),
        ("browser-only", Client::Browser(&only)),
    ];
    let applicant = Applicant {
        user: &user("alice"),
        profile,
        profiles: &profiles,
        proof: None,
        has_account: !has("no-account"),
        address: crate::net::ClientAddress::Known([10, 1, 0, 7].into()),
        client: clients
            .into_iter()
            .find(|(word, _)| has(*word))
            .map_or(Client::Basic, |(_, client)| client),
    };
    let policy = Policy {
        offered: if has("all") {
            Offered::All
        } else {
            Offered::Best
        },
        other_server_after: Duration::from_secs(number("after=").unwrap_or(u32::MAX).into()),
        max_of_user: number("user-limit="),
        key: PlacementKey::new([7; 16]),
    };
    let now = Now {
        instant: start + Duration::from_secs(number("silent=").unwrap_or(70).into()),
        since_epoch: Duration::from_secs(1000),
    };
    test(Facts::new(applicant, policy, &view, &legacy), now)
}

fn mesh_server(words: &[&str]) -> TestServer {
    let has = |word| words.contains(&word);
    let of_profile = profile_id(if has("other-profile") || has("other-running") {
        "other"
    } else {
        "p"
    });
    let sessions = records(words[0], words)
        .into_iter()
        .map(|record| proto::Session {
            profile: Some(of_profile.clone()),
            client: proto::Client {
                address: None,
                kind: if has("kept") {
                    ClientKind::OtherSession
                } else {
                    ClientKind::X2go
                },
            },
            ..record.summary()
        });
    let mut snapshot = snapshot(1, 1, sessions.collect());
    snapshot
        .changes
        .reserved
        .extend(has("reserved").then(|| user("alice")));
    let n_slots = snapshot.changes.upserted.len() + snapshot.changes.reserved.len();
    snapshot
        .profiles
        .insert(of_profile, n_slots.try_into().unwrap());
    snapshot.installs_keys = !has("no-browsers");
    let host_key = proto::PublicKey::parse(HOST_KEY).unwrap();
    snapshot.browser_sshd = Ok(proto::screen::BrowserSshd::with_host_key(host_key));
    if has("draining") || has("closed") {
        let deadline = Deadline {
            at: if has("closed") { 999 } else { 1060 },
            action: AtDeadline::Suspend,
        };
        let drain = Drain {
            deadline: Some(deadline),
            ..Drain::default()
        };
        snapshot.state = NodeState {
            readiness: Readiness::Draining(drain),
            ..snapshot.state
        };
    }
    if has("stopped") {
        snapshot.state.readiness = Readiness::Leaving;
    }
    let states = [
        ("relayed", State::Relayed),
        ("disconnected", State::Disconnected),
        ("down", State::Down),
    ];
    TestServer {
        name: words[0].to_owned(),
        state: states
            .into_iter()
            .find(|(word, _)| has(*word))
            .map_or(State::Direct, |(_, state)| state),
        snapshot,
    }
}

/// Returns the sessions that these words stand for.
fn records(server: &str, words: &[&str]) -> Vec<SessionRecord> {
    let record = |word: &&str| {
        let (user, state) = match *word {
            "running" | "other-running" => ("alice", 'R'),
            "suspended" | "other-profile" => ("alice", 'S'),
            "capital" => ("Alice", 'S'),
            "bob" => ("bob", 'S'),
            _ => return None,
        };
        let time = "2026-12-01T12:00:00";
        let line = format!(
            "1|{user}-50-1_stDMATE_dp24|50|{server}|{state}|{time}|2a|10.0.0.9|1|2|{time}|{user}|0|3"
        );
        Some(SessionRecord::parse(&line).unwrap())
    };
    words.iter().filter_map(record).collect()
}

fn profile_id(id: &str) -> SessionProfileId {
    SessionProfileId::parse(id).unwrap()
}

fn join(names: impl Iterator<Item = impl ToString>) -> String {
    names
        .map(|name| name.to_string())
        .collect::<Vec<_>>()
        .join(" ")
}

const HOST_KEY: &str =
    "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcH";
