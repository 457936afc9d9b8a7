//! The first host of a farm, and a second host that has the tokens and files to join it.

use std::fs;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::json;
use tests::site::LoopbackSite;

use super::rooted_host::RootedHost;

pub(super) struct TwoHosts {
    pub(super) first: RootedHost,
    pub(super) second: RootedHost,
    pub(super) site: LoopbackSite,
}

pub(super) const JOIN: &str = "<run/token x2gobroker-join -";
pub(super) const COPY: &str = "<run/bundle x2gobroker-setup --from - --spare-ca";

impl TwoHosts {
    /// Runs the scripts on the second host.
    pub(super) fn prepare(scripts: &[&str]) -> Self {
        let site = LoopbackSite::create();
        let [first, second] = ["first", "second"].map(|name| RootedHost::create(&site, name));
        first.run("rm usr/sbin/x2gobroker-agentd; x2gobroker-setup --address $CA");
        let hosts = Self {
            first,
            second,
            site,
        };
        hosts.prepare_second(scripts);
        hosts
    }

    pub(super) fn replace_second(&mut self, scripts: &[&str]) {
        self.second.ca.kill().unwrap();
        fs::remove_dir_all(&self.second.root).unwrap();
        self.second = RootedHost::create(&self.site, "second");
        self.prepare_second(scripts);
    }

    fn prepare_second(&self, scripts: &[&str]) {
        let read = |path: &str| fs::read_to_string(self.first.root.join(path)).unwrap();
        let token = |role| {
            self.first.run(&format!(
                "x2gobroker-ca token --node second --address $CA --role {role}"
            ))
        };
        let files = [("defaults.conf", 0o644), ("ssl/broker.crt", 0o644), ("ssl/broker.key", 0o640)].map(|(name, mode)| {
            let path = format!("etc/x2go/broker/{name}");
            json!({"path": format!("/{path}"), "mode": mode, "group": "root", "content": STANDARD.encode(read(&path))})
        });
        let for_server = token("agent");
        let bundle = json!({
            "distribution": "",
            "config_file": "/etc/x2go/x2gobroker.conf",
            "files": files,
            "pam": proto::PamPolicy::default(),
            "revisions": {},
            "host": "first",
            "roots": read("etc/x2go/pki/broker/roots.pem"),
            "tokens": {"agent": for_server, "broker": token("broker"), "operator": token("operator")},
            "ca": self.first.run("x2gobroker-ca export"),
        });
        let line = bundle
            .to_string()
            .replacen('{', r#"{"x2gobroker-setup":1,"#, 1);
        fs::write(self.second.root.join("run/bundle"), line).unwrap();
        fs::write(self.second.root.join("run/token"), for_server).unwrap();
        self.second.run(&scripts.join("\n"));
    }
}
