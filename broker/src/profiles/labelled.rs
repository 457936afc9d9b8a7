//! Servers that a profile selects by label, such as `host = @gpu`.

use std::collections::{HashMap, HashSet};

use proto::{HostNames, Labels, NodeId};

use super::file::SessionProfiles;
use super::host::{HostKey, ProfileHost};
use super::profile::{Hosts, SessionProfile};
use super::selector::Selector;

/// A server with labels.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LabelledServer {
    host: ProfileHost,
    names: HostNames,
    labels: Labels,
}

impl LabelledServer {
    /// Clients connect to the fully qualified name if the server has one.
    pub(crate) fn new(node: &NodeId, names: &HostNames, labels: &Labels) -> Option<Self> {
        let full = names
            .names
            .iter()
            .find(|name| name.short() == node.short() && name.as_str().contains('.'));
        let host = match full {
            Some(full) if full != node => ProfileHost::parse(&format!("{node} ({full})")),
            _ => ProfileHost::parse(node.as_str()),
        };
        Some(Self {
            host: host.ok()?,
            names: names.clone(),
            labels: labels.clone(),
        })
    }

    fn is_selected_by(&self, selector: &Selector) -> bool {
        match selector {
            Selector::Host(host) => self.is_called(host),
            Selector::Label(condition) => self.labels.fulfil(condition),
        }
    }

    fn is_called(&self, host: &ProfileHost) -> bool {
        let (name, address) = host.keys();
        let is_short = |name: &NodeId| name.short() == name.as_str();
        [name].into_iter().chain(address).any(|key| match key {
            HostKey::Address(address) => self.names.addresses.contains(address),
            HostKey::Name(name) => self.names.names.iter().any(|own| {
                own == name
                    || (own.short() == name.short()
                        && (is_short(name) || self.names.names.iter().all(is_short)))
            }),
        })
    }
}

impl SessionProfile {
    /// Whether it has no server, because it selects them by label and none has such a label.
    pub(crate) fn lacks_labelled(&self) -> bool {
        self.uses_labels() && self.hosts.is_empty()
    }

    /// Whether its servers depend on what these say about themselves.
    fn uses_labels(&self) -> bool {
        !self.host_labels.is_empty() || !self.excluded.is_empty()
    }
}

impl SessionProfiles {
    /// Whether a profile selects servers by label.
    pub(crate) fn use_labels(&self) -> bool {
        self.iter().any(SessionProfile::uses_labels)
    }

    /// Returns the profiles with the servers that their labels select.
    pub(crate) fn with_labelled(&self, servers: &[LabelledServer]) -> Self {
        let mut all = self.clone();
        let jump_hosts = self.jump_hosts(servers);
        // Profiles that inherit their hosts go on sharing them.
        let mut known = HashMap::new();
        for (profile, written) in all.profiles.iter_mut().zip(&self.profiles) {
            if !written.uses_labels() {
                continue;
            }
            let hosts = known
                .entry(written.host_labels.as_ptr())
                .or_insert_with(|| {
                    let is_selected = |server: &&LabelledServer| {
                        let is_jump_host = jump_hosts.contains(server.host.target());
                        written
                            .host_labels
                            .iter()
                            .any(|it| server.labels.fulfil(it) && !(it.is_all() && is_jump_host))
                    };
                    let (excluded, others): (Vec<_>, Vec<_>) = servers.iter().partition(|server| {
                        written
                            .excluded
                            .iter()
                            .any(|(_, it)| server.is_selected_by(it))
                    });
                    let named = written.hosts.iter();
                    let named = named.filter(|host| !excluded.iter().any(|it| it.is_called(host)));
                    let selected = others.into_iter().filter(is_selected).map(|it| &it.host);
                    Hosts::new(named.chain(selected).cloned().collect(), Vec::new())
                });
            Hosts {
                list: profile.hosts,
                names: profile.host_names,
                ..
            } = hosts.clone();
        }
        all
    }

    /// Returns the servers that `@all` leaves out, because clients use them to reach the others. They are exposed, and
    /// have an agent only for the keys. None if no other server would be left.
    fn jump_hosts<'a>(&self, servers: &'a [LabelledServer]) -> HashSet<&'a str> {
        let proxies = self
            .iter()
            .filter_map(|profile| profile.keys.proxy.as_ref());
        let named: HashSet<&HostKey> = proxies.map(|proxy| proxy.host.keys().0).collect();
        let (jump_hosts, others): (Vec<_>, Vec<_>) = servers.iter().partition(|server| {
            let (name, full_name) = server.host.keys();
            named.contains(name) || full_name.is_some_and(|name| named.contains(name))
        });
        let jump_hosts = jump_hosts.into_iter().filter(|_| !others.is_empty());
        jump_hosts.map(|server| server.host.target()).collect()
    }
}

#[cfg(test)]
mod tests {
    use proto::{HostNames, Labels, NodeId};

    use super::LabelledServer;
    use crate::profiles::SessionProfiles;

    #[test]
    fn jump_host_gets_no_desktops_unless_it_is_named_or_alone() {
        let text = "[all]\nhost=@all\n[named]\nhost=gate, @all\n[outside]\nhost=s1\nusesshproxy=true\nsshproxytype=SSH\nsshproxyhost=gate\n";
        let (profiles, _) = SessionProfiles::parse("profiles", text).unwrap();
        let servers = ["gate", "s1"].map(|name| {
            LabelledServer::new(
                &NodeId::parse(name).unwrap(),
                &HostNames::default(),
                &Labels::default(),
            )
            .unwrap()
        });
        for (n_servers, id, expected) in [
            (2, "all", "s1"),
            (2, "named", "gate,s1"),
            (1, "all", "gate"),
        ] {
            let profiles = profiles.with_labelled(&servers[..n_servers]);
            assert_eq!(profiles.get(id).unwrap().host_names.to_string(), expected);
        }
    }

    #[test]
    fn labels_add_servers_after_those_of_the_file() {
        let text = "[gpu]\nhost=s9, @gpu, @rack=b\n[room]\nhost=@room=1\n[other]\nhost=s1\n";
        let (profiles, problems) = SessionProfiles::parse("profiles", text).unwrap();
        assert!(problems.is_empty(), "{problems:?}");
        assert!(profiles.use_labels());
        let server = |name: &str, full: &str, labels: &str| {
            let names = HostNames {
                names: vec![NodeId::parse(full).unwrap()],
                ..HostNames::default()
            };
            let labels = Labels::parse(labels).unwrap();
            LabelledServer::new(&NodeId::parse(name).unwrap(), &names, &labels).unwrap()
        };
        let servers = [
            server("s1", "s1.lan", "gpu=yes"),
            server("s2", "s2", "rack=b gpu=no"),
            server("s3", "s3", "rack=c"),
        ];
        let profiles = profiles.with_labelled(&servers);
        let hosts = |id: &str| profiles.get(id).unwrap().host_names.to_string();
        assert_eq!(
            [hosts("gpu"), hosts("room"), hosts("other")],
            ["s9,s1,s2", "", "s1"]
        );
        assert_eq!(profiles.get("gpu").unwrap().hosts[1].target(), "s1.lan");
    }

    #[test]
    fn excluded_servers_are_left_out_however_they_are_written() {
        let servers = [("s1", "class=yes"), ("s2", "gpu=yes"), ("s3", "")];
        let servers = Vec::from_iter(servers.into_iter().zip(1..).map(|((name, labels), n)| {
            let names = [name, &format!("{name}.example.org")].map(|it| NodeId::parse(it).unwrap());
            let names = HostNames {
                names: names.into(),
                addresses: vec![[192, 0, 2, n].into()],
            };
            let labels = Labels::parse(labels).unwrap();
            LabelledServer::new(&names.names[0], &names, &labels).unwrap()
        }));
        for (host, expected) in [
            ("@all, !@class", Some("s2,s3")),
            ("!@class=yes, @all, ! S3", Some("s2")),
            ("@all, !s2.example.org, !192.0.2.3", Some("s1")),
            ("@all, !s2.example.com", Some("s1,s2,s3")),
            (
                "s1.example.org, old (192.0.2.1), s3, other, !@class",
                Some("s3,other"),
            ),
            ("s3, other, !other", Some("s3")),
            ("@all, !@cla ss", None),
        ] {
            let text = format!("[a]\nhost = {host}\n");
            let (profiles, _) = SessionProfiles::parse("profiles", &text).unwrap();
            let complete = profiles.with_labelled(&servers);
            assert_eq!(
                complete.get("a").map(|it| &*it.host_names),
                expected,
                "{host}"
            );
        }
    }
}
