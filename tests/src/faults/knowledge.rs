//! What a replica must know, given the faults. These are the exceptions that x2gobroker.conf(5) states.

use std::collections::BTreeMap;
use std::time::Duration;

use super::conditions::{Conditions, Fault};
use super::history::{History, Login, Session};
use super::schedule::{Profile, Schedule, Shape};
use crate::lab::HostName;

/// Returns whether the broker of a login had a way to learn of a session: from the agent, or from another replica.
pub(super) fn must_know(history: &History, shape: Shape, login: &Login, session: &Session) -> bool {
    let placer = session.login.broker;
    let admitted = session.login.ended;
    let is_passed_on = was_admitted(history, &session.login);
    // The replicas that know it, and since when.
    let mut knowing = BTreeMap::from([(placer, admitted)]);
    // Without its reservation, only the agent can tell of a session.
    if history
        .lapse_of(session)
        .is_some_and(|lapse| lapse <= login.ended)
    {
        knowing.clear();
    }
    let mut last = session.login.begun;
    let mut now = admitted.min(login.begun);
    loop {
        knowing.retain(|broker, _| history.always(last, now, |it| it.runs(*broker)));
        let is_last = now >= login.begun;
        for broker in shape.brokers() {
            // A replica that has just started or resumed catches up before it answers a login.
            let is_asked = is_last && broker == login.broker;
            let is_settled = history.always(now.saturating_sub(START), now, |it| it.works(broker));
            let until = if is_asked { login.ended } else { now };
            let learns_from = |source: HostName, since: Duration| {
                let is_news = source == placer && since == admitted && now < admitted + NEWS;
                let lag = if is_news { COMPARISON } else { RECONNECTION };
                let can_call = |it: &Conditions| it.can_call(broker, source);
                now >= since + lag && history.always(now.saturating_sub(lag), until, can_call)
            };
            let from_agent = || {
                let from = now.saturating_sub(RECONNECTION);
                let follows =
                    |it: &Conditions| it.works(broker) && it.can_call(broker, session.server);
                now >= session.begun + COMPARISON && history.always(from, now, follows)
            };
            let from_replica = || {
                let mut others = knowing.iter().filter(|(other, _)| **other != broker);
                is_passed_on
                    && (is_settled || is_asked)
                    && others.any(|(other, since)| learns_from(*other, *since))
            };
            if !knowing.contains_key(&broker) && (from_agent() || from_replica()) {
                knowing.insert(broker, now);
            }
        }
        if is_last {
            return admitted <= login.begun && knowing.contains_key(&login.broker);
        }
        (last, now) = (now, login.begun.min(now + STEP));
    }
}

/// Returns whether the broker of a login has certainly got a list of the user's sessions from a legacy agent.
pub(super) fn must_list(history: &History, login: &Login, server: HostName) -> bool {
    let answers = |it: &Conditions| it.works(login.broker) && it.can_call(login.broker, server);
    let from = login.begun.saturating_sub(RECONNECTION);
    login.begun >= START && history.always(from, login.ended, answers)
}

/// Returns whether an agent has certainly decided on a login. The only host of a profile is also handed out without.
pub(super) fn was_admitted(history: &History, login: &Login) -> bool {
    let answers = |it: &Conditions| it.can_call(login.broker, HostName::server(1));
    let from = login.begun.saturating_sub(RECONNECTION);
    login.profile != Profile::First || history.always(from, login.ended, answers)
}

/// Returns whether a server may look dead to the broker of a login: its host does not answer, gossip does not hear
/// its agent, and its silence may have lasted for a minute.
pub(super) fn may_look_dead(
    history: &History,
    schedule: &Schedule,
    login: &Login,
    server: HostName,
) -> bool {
    let broker = login.broker;
    let answers = |it: &Conditions| it.connects_to_sshd(broker, server);
    let is_heard = |it: &Conditions| {
        let heard = it.heard_by(broker, &schedule.mesh(), Conditions::can_call);
        it.works(broker) && heard.contains(&server)
    };
    !history.always(login.begun, login.ended, answers)
        && !history.always(
            login.begun.saturating_sub(RECONNECTION),
            login.ended,
            is_heard,
        )
        && !was_lately_connected(history, login, server)
}

/// Returns whether the broker of a login has had a stream to a server within the last minute, which did not end with the
/// agent's stop.
fn was_lately_connected(history: &History, login: &Login, server: HostName) -> bool {
    let broker = login.broker;
    let follows = |it: &Conditions| it.works(broker) && it.can_call(broker, server);
    let remembers = |it: &Conditions| it.runs(broker) && !it.has(&Fault::Stop(server));
    let ages = (0..SHORT_OUTAGE.as_secs()).map(Duration::from_secs);
    let mut times = ages.filter_map(|age| login.ended.checked_sub(age));
    times.any(|at| {
        at >= RECONNECTION
            && history.always(at - RECONNECTION, at, follows)
            && history.always(at, login.ended, remembers)
    })
}

/// Returns whether a server's host is silent during a login, and its broker may have noticed that less than a minute ago.
pub(super) fn has_just_fallen_silent(history: &History, login: &Login, server: HostName) -> bool {
    let is_silent = |it: &Conditions| !it.connects_to_sshd(login.broker, server);
    let from = login.begun.saturating_sub(SHORT_OUTAGE + RECONNECTION);
    !history.always(login.begun, login.ended, |it| !is_silent(it))
        && !history.always(from, login.begun, is_silent)
}

/// How long users wait for a silent server.
const SHORT_OUTAGE: Duration = Duration::from_mins(1);
/// A round of comparisons, on a busy machine.
const COMPARISON: Duration = Duration::from_secs(3);
/// The time to notice that a connection is dead, and to open a new one.
const RECONNECTION: Duration = Duration::from_secs(15);
/// The time that a replica needs to start.
const START: Duration = Duration::from_secs(12);
/// How long a replica tells others of a user whom it has placed, less the time until they ask.
const NEWS: Duration = Duration::from_secs(55);
const STEP: Duration = Duration::from_secs(1);
