//! Profiles whose servers have no memory left, and preferences that can't apply.

use proto::{Code, Problem};

use crate::farm::view::FarmView;
use crate::live_config::Settings;
use crate::placement::{Estimate, lacks_memory};
use crate::profiles::{AgentQueryMode, Preference, SessionProfile};

/// Returns a warning for each profile whose typical session fits into the memory of none of its servers.
pub(crate) fn without_memory(_file: &str, settings: &Settings, view: &FarmView) -> Vec<Problem> {
    let backend = settings.backend("inifile");
    let profiles = backend.iter().flat_map(|backend| backend.profiles.iter());
    profiles
        .filter_map(|profile| lacking_memory(profile, view))
        .collect()
}

fn lacking_memory(profile: &SessionProfile, view: &FarmView) -> Option<Problem> {
    let id = &profile.id;
    let estimates = view.estimates();
    let Estimate::Measured(need) = estimates.get(Some(id)) else {
        return None;
    };
    let servers = view.servers_of(profile);
    // Other problems say why no server is ready.
    servers.ready().next()?;
    let mut states = servers.ready().map(|server| &server.state);
    let is_short = states.all(|state| lacks_memory(state, Some(id), estimates));
    let text = format!(
        "no server of this profile has memory for another session, which typically needs {:.1} GB",
        need.memory_gb()
    );
    is_short.then(|| Problem {
        section: Some(id.to_string()),
        ..Problem::new(Code::MemoryShort, text)
    })
}

/// Returns a warning for each entry of `broker-prefer` that has none of its profile's servers. `file` is the name of the
/// profiles file.
pub(crate) fn unused_preferences(file: &str, settings: &Settings, view: &FarmView) -> Vec<Problem> {
    let Some(backend) = settings.backend("inifile") else {
        return Vec::new();
    };
    let mut by_list = Vec::<(&SessionProfile, Vec<&Preference>)>::new();
    for profile in backend.profiles.iter() {
        if profile.preferences.is_empty() {
            continue;
        }
        let unused = unused_entries(
            profile,
            profile.query_mode.unwrap_or(backend.query_mode),
            view,
        );
        // An inherited entry is of use if it applies to one of the profiles.
        let has_same_list = |(first, _): &&mut (&SessionProfile, _)| {
            first.preferences.as_ptr() == profile.preferences.as_ptr()
        };
        match by_list.iter_mut().find(has_same_list) {
            Some((_, so_far)) => so_far.retain(|entry| unused.contains(entry)),
            None => by_list.push((profile, unused)),
        }
    }
    let problem = |profile: &SessionProfile, entry: &Preference| {
        let text = format!(
            "no server of this profile with an agent matches {}",
            entry.text
        );
        Problem {
            line: Some(profile.line),
            section: Some(profile.id.to_string()),
            key: Some("broker-prefer".to_owned()),
            ..Problem::new(Code::PreferenceUnused, text).in_file(file)
        }
    };
    let lists = by_list.iter();
    lists
        .flat_map(|(profile, unused)| unused.iter().map(move |entry| problem(profile, entry)))
        .collect()
}

fn unused_entries<'p>(
    profile: &'p SessionProfile,
    mode: AgentQueryMode,
    view: &'p FarmView,
) -> Vec<&'p Preference> {
    let legacy = match mode {
        AgentQueryMode::Local | AgentQueryMode::Ssh => view.unknown_hosts(profile),
        AgentQueryMode::Mesh | AgentQueryMode::None => Vec::new(),
    };
    let servers = view.servers_of(profile);
    let entries = servers.preferences();
    let not_in_mesh = entries.filter_map(|(entry, it)| it.servers.is_empty().then_some(entry));
    not_in_mesh
        .filter(|entry| !legacy.iter().any(|host| entry.names(host)))
        .collect()
}
