//! `listsessions`: finds the profiles that the user may use, and the user's sessions on their servers.

use std::collections::HashMap;

use proto::{BrokerUser, SessionProfileId, Username};

use super::access::{Access, Directory};
use super::list_sessions::list_sessions;
use super::login_keys::{has_code, prepare_keys, promise_keys};
use super::remarks::{add_closures, add_handovers, add_obstacles, add_remarks};
use super::reply::Answer;
use super::request::Request;
use super::services::FarmServices;
use crate::auth::Authenticated;
use crate::farm::view::PlacedSession;
use crate::legacy_agents::{LegacyHost, ask_all, legacy_hosts};
use crate::live_config::Backend;
use crate::profiles::SessionProfile;

pub(super) async fn list_profiles<'a>(
    services: &FarmServices,
    directory: &Directory,
    backend: &'a Backend,
    request: &Request,
    who: &Authenticated,
) -> Answer<'a> {
    let access = Access::load(
        directory,
        who.user(),
        who.client(),
        backend,
        backend.profiles.iter(),
    )
    .await;
    let usable: Vec<&SessionProfile> = backend
        .profiles
        .iter()
        .filter(|profile| access.may_use(profile))
        .collect();
    let legacy = match who.account() {
        // Boxed to keep this future small.
        Some(user) => Box::pin(sessions_on_legacy_servers(services, backend, &usable, user)).await,
        None => HashMap::new(),
    };
    let user = who.user().map_or("", BrokerUser::as_str);
    let rules = directory.login_rules(backend, user, "").await;
    let view = services.feed.view();
    let mut profiles = list_sessions(
        usable.into_iter(),
        &view,
        &legacy,
        who.account(),
        backend.query_mode,
        backend.clients.session_counts,
    );
    let has_code = has_code(services, backend, request);
    for listed in &mut profiles {
        listed.has_code = has_code;
    }
    promise_keys(services, backend, &rules, who, &view, &mut profiles);
    prepare_keys(services, backend, request, &profiles);
    if let Some(user) = who.account().filter(|_| backend.clients.notices) {
        let now = services.clock.since_epoch().as_secs();
        add_remarks(&mut profiles, &view, user, now, backend.clients.take_overs);
        add_handovers(&mut profiles, &view, user);
        add_obstacles(&mut profiles, &view, user);
        add_closures(&mut profiles, &view, services.clock.since_epoch());
    }
    Answer::Profiles {
        profiles,
        events: backend.clients.events,
    }
}

/// Queries the legacy servers of all these profiles concurrently, each server once. Returns the
/// sessions on the hosts of each profile.
async fn sessions_on_legacy_servers(
    services: &FarmServices,
    backend: &Backend,
    profiles: &[&SessionProfile],
    user: &Username,
) -> HashMap<SessionProfileId, Vec<PlacedSession>> {
    let view = services.feed.view();
    let mut hosts_by_profile = Vec::new();
    for profile in profiles {
        let mode = profile.query_mode.unwrap_or(backend.query_mode);
        let config = &backend.legacy_agents;
        let hosts = legacy_hosts(profile, mode, config, &view, services.warm_up);
        if !hosts.is_empty() {
            hosts_by_profile.push((&profile.id, hosts));
        }
    }
    let all: Vec<LegacyHost<'_>> = hosts_by_profile
        .iter()
        .flat_map(|(_, hosts)| hosts)
        .cloned()
        .collect();
    let responses = ask_all(&services.legacy_agents, &all, user).await;
    hosts_by_profile
        .into_iter()
        .map(|(id, hosts)| (id.clone(), responses.placed(&hosts)))
        .collect()
}
