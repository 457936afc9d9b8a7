//! The operator page in Chromium. With X2GOBROKER_PICTURES=FOLDER, the test saves pictures there.

use tests::lab::{HostName, Lab, WebCa};

use crate::forged_sessions::add_session;
use crate::site::{BROKER, LabSite, Setup};

#[test]
#[ignore = "needs root and X2Go software"]
fn operators_see_the_farm_and_drain_servers_in_a_browser() {
    let ca = WebCa::new("Own web CA").unwrap();
    let mut site = LabSite::up(Setup {
        servers: 2,
        // Alice is a member.
        settings: &[
            ("operators", "group", "x2gobroker-operators"),
            ("operators", "bind", "0.0.0.0"),
            ("http", "https-bind", "0.0.0.0:8443"),
        ],
        web: Some(&ca),
        ..Setup::default()
    });
    let (_id, _session) = add_session(&site.lab, HostName::server(1), "alice", 60);
    let script = "/run/operator_page.py";
    install_scripts(&site.lab, script, include_str!("operator_page.py"));
    let url = "https://broker1:7469/";
    let pictures = std::env::var_os("X2GOBROKER_PICTURES");
    let mut browse = vec!["/usr/bin/python3", script, url];
    browse.extend(pictures.as_ref().map(|_| Lab::SHARED));
    let mut browser = site.lab.start(BROKER, "root", "browser", &browse).unwrap();
    browser.wait_for_log(&["logged in"]).unwrap();
    site.kill_agent(HostName::server(2));
    let done = browser.wait_for_log(&["done"]);
    done.unwrap();
    save_pictures(&site.lab, &["farm", "draining", "down", "phone"]);
}

/// Installs a script for a browser, with the module that it needs.
pub(crate) fn install_scripts(lab: &Lab, path: &str, text: &str) {
    let module = include_str!("browser.py");
    for (path, text) in [("/run/browser.py", module), (path, text)] {
        lab.write(BROKER, "root", path, text).unwrap();
    }
}

/// Copies the pictures that a browser has taken, if X2GOBROKER_PICTURES names a folder.
pub(crate) fn save_pictures(lab: &Lab, names: &[&str]) {
    let Some(folder) = std::env::var_os("X2GOBROKER_PICTURES") else {
        return;
    };
    for name in names {
        let name = format!("{name}.png");
        let to = std::path::Path::new(&folder).join(&name);
        std::fs::copy(lab.shared().join(name), to).unwrap();
    }
}
