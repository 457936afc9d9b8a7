//! What the farm lacks to show desktops in browsers.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::fs;
use std::path::Path;
use std::sync::Arc;

use proto::{Code, Problem};

use crate::farm::names::first_names;
use crate::farm::view::{FarmView, NodeView};
use crate::live_config::Settings;
use crate::profiles::SessionProfile;

/// Returns nothing unless `browser-desktops` is on.
pub(crate) fn missing_viewer(settings: &Settings) -> Vec<Problem> {
    Vec::from_iter(settings.frontends.novnc.as_deref().and_then(viewer))
}

/// Returns nothing unless `browser-desktops` is on.
pub(crate) fn of_servers(settings: &Settings, view: &FarmView) -> Vec<Problem> {
    let profiles = || settings.profiles().into_iter().flat_map(|all| all.iter());
    let kinds: HashSet<_> = profiles()
        .filter_map(|profile| Some(profile.browser.as_ref().ok()?.kind))
        .collect();
    let is_complete = |server: &Arc<NodeView>| {
        server.installs_keys
            && server.browser_sshd.as_ref().is_ok_and(|sshd| {
                let shows_all = kinds.iter().all(|kind| sshd.remedy_for(*kind).is_none());
                sshd.login_key.is_some() && !sshd.lacks_sound && shows_all
            })
    };
    // This spares most farms a look at each server of each profile.
    if settings.frontends.novnc.is_none() || view.nodes().all(is_complete) {
        return Vec::new();
    }
    let servers = profiles()
        .filter(|profile| profile.browser.is_ok())
        .flat_map(|profile| profile.hosts.iter().map(move |host| (profile, host)))
        .filter_map(|(profile, host)| Some((profile, view.node(view.hosts().resolve(host)?)?)))
        .filter(|(_, server)| server.reachability.is_streaming());
    let (open, closed): (Vec<_>, Vec<_>) =
        servers.partition(|(profile, server)| server.serves_browsers(profile));
    let with_sound = open
        .into_iter()
        .filter(|(profile, _)| profile.browser.as_ref().is_ok_and(|it| it.has_sound));
    let silent = silent(with_sound.map(|(_, server)| server.as_ref()));
    let (lack_kind, lack_all): (Vec<_>, Vec<_>) = closed
        .into_iter()
        .partition(|(profile, server)| server.remedy_for_kind(profile).is_some());
    let problems = [
        unserved("get no desktops", &lack_all),
        unserved("can't open some profiles", &lack_kind),
        silent,
    ];
    problems.into_iter().flatten().collect()
}

fn silent<'a>(servers: impl Iterator<Item = &'a NodeView>) -> Option<Problem> {
    let silent =
        servers.filter(|server| server.browser_sshd.as_ref().is_ok_and(|it| it.lacks_sound));
    let names = BTreeSet::from_iter(silent.map(|server| server.node.as_str()));
    (!names.is_empty()).then(|| {
        let text = format!(
            "browsers get no sound on {}",
            first_names(names.into_iter())
        );
        Problem::new(Code::BrowsersSilent, text)
    })
}

/// Checks that noVNC takes an open socket, as it does from 1.3 on. Distributions don't install a file with its version.
fn viewer(novnc: &Path) -> Option<Problem> {
    let path = novnc.join("core/rfb.js");
    let text = match fs::read_to_string(&path) {
        Ok(source) if source.contains("urlOrChannel") => return None,
        Ok(_) => "this noVNC is older than 1.3, so browsers show no desktops",
        Err(_) => "this is missing, so browsers show no desktops",
    };
    Some(Problem::new(Code::NovncMissing, text).in_file(&path))
}

fn unserved(effect: &str, servers: &[(&SessionProfile, &Arc<NodeView>)]) -> Option<Problem> {
    let mut by_obstacle: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for (profile, server) in servers {
        let obstacle = server.browser_obstacle(profile);
        let names = by_obstacle.entry(obstacle).or_default();
        names.insert(server.node.as_str());
    }
    let parts = by_obstacle.into_iter().take(MAX_OBSTACLES);
    let parts = parts
        .map(|(obstacle, names)| format!("on {} ({obstacle})", first_names(names.into_iter())));
    let parts = Vec::from_iter(parts);
    let text = format!("browsers {effect} {}", parts.join(", and "));
    (!parts.is_empty()).then(|| Problem::new(Code::BrowsersUnserved, text))
}

/// More would not be read.
const MAX_OBSTACLES: usize = 3;

#[cfg(test)]
mod tests {
    use std::fs;

    use super::viewer;

    #[test]
    fn missing_or_old_novnc_is_reported() {
        let novnc = tempfile::tempdir().unwrap();
        assert!(viewer(novnc.path()).unwrap().text.contains("missing"));
        fs::create_dir(novnc.path().join("core")).unwrap();
        let file = novnc.path().join("core/rfb.js");
        fs::write(&file, "export default function RFB(target, url, options) {").unwrap();
        assert!(
            viewer(novnc.path())
                .unwrap()
                .text
                .contains("older than 1.3")
        );
        fs::write(&file, "constructor(target, urlOrChannel, options) {").unwrap();
        assert_eq!(viewer(novnc.path()), None);
    }
}
