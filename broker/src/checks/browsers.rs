//! What the farm lacks to show desktops in browsers.

use std::collections::BTreeSet;

use proto::{Code, Problem};

use crate::farm::names::first_names;
use crate::farm::view::{FarmView, NodeView};
use crate::live_config::Settings;

/// Returns nothing unless `browser-desktops` is on.
pub(crate) fn missing(settings: &Settings, view: &FarmView) -> Vec<Problem> {
    let Some(novnc) = &settings.frontends.novnc else {
        return Vec::new();
    };
    let mut problems = Vec::new();
    let viewer = novnc.join("core/rfb.js");
    if !viewer.exists() {
        let text = "this is missing, so browsers show no desktops";
        problems.push(Problem::new(Code::NovncMissing, text).in_file(&viewer));
    }
    let profiles = settings.profiles().into_iter().flat_map(|all| all.iter());
    let servers: Vec<&NodeView> = profiles
        .filter(|profile| profile.browser.is_some())
        .flat_map(|profile| profile.hosts.iter())
        .filter_map(|host| view.node(view.hosts().resolve(host)?))
        .filter(|server| server.reachability.is_streaming())
        .map(AsRef::as_ref)
        .collect();
    let mut report = |lacks: fn(&NodeView) -> bool, what: &str, remedy: &str| {
        let lacking = servers.iter().filter(|server| lacks(server));
        let names: BTreeSet<&str> = lacking.map(|server| server.node.as_str()).collect();
        if !names.is_empty() {
            let names = first_names(names.into_iter());
            let text = format!("browsers get no desktops on servers without {what}: {names}");
            problems.push(Problem::new(Code::BrowsersUnserved, text).with_remedy(remedy));
        }
    };
    report(
        |server| server.browser_sshd.is_none(),
        "TigerVNC, nxproxy, an Ed25519 host key, or a current agent",
        "update the agent there, install nxproxy and TigerVNC (Debian: tigervnc-standalone-server), and run ssh-keygen -A",
    );
    report(
        |server| !server.installs_keys,
        "temporary keys",
        "set keys in their /etc/x2go/x2gobroker-agentd.toml, and run x2gobrokerctl doctor there",
    );
    problems
}
