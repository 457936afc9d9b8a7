//! Hosts and labels in session profiles that are not those of servers of the farm.

use std::collections::{BTreeMap, HashSet};

use proto::{Code, Labels, Problem};
use runtime::nearest;

use crate::farm::view::FarmView;
use crate::live_config::Settings;
use crate::profiles::{AgentQueryMode, ProfileHost, Selector, SessionProfile};

/// Returns a warning for each host that has never been a member of the farm or was revoked, and for each profile whose
/// labels select or exclude no server. `file` is the name of the profiles file.
pub(crate) fn unknown(file: &str, settings: &Settings, view: &FarmView) -> Vec<Problem> {
    let Some(backend) = settings.backend("inifile") else {
        return Vec::new();
    };
    let mut problems = Vec::new();
    let unknown = mesh_hosts(backend.profiles.iter(), backend.query_mode)
        .filter(|(host, _)| view.never_had_agent(host) || view.is_revoked(host));
    let closed = closed_profiles(backend.profiles.iter(), backend.query_mode, view);
    for (host, profile) in unknown.chain(closed).take(MAX_UNKNOWN) {
        let servers = view.nodes().map(|server| server.node.as_str());
        let problem = unknown_host(file, profile, &host.name, servers);
        problems.push(if view.is_revoked(host) {
            problem.with_remedy(REVOKED)
        } else {
            problem
        });
    }
    let mut seen = HashSet::new();
    for profile in backend.profiles.iter() {
        let excluded = Some(&profile.excluded).filter(|it| seen.insert(it.as_ptr()));
        for (entry, selector) in excluded.into_iter().flat_map(|it| it.iter()) {
            let is_used = match selector {
                Selector::Host(host) => {
                    !view.never_had_agent(host) || profile.host_labels.is_empty()
                }
                Selector::Label(label) => {
                    view.nodes().any(|it| it.member.advert.labels.fulfil(label))
                }
            };
            if !is_used {
                let problem = host_problem(
                    Code::LabelUnused,
                    file,
                    profile,
                    format!("{entry} leaves no server out"),
                );
                problems.push(problem.with_remedy("correct or remove this entry"));
            }
        }
        if profile.lacks_labelled() {
            let text = "no server has these labels, so nobody can use this profile";
            let remedy = match view.nodes().next() {
                Some(_) => "correct them, or set labels in x2gobroker-agentd.toml on the servers",
                None => "the farm has no X2Go server yet; let one join",
            };
            let problem = host_problem(Code::LabelUnused, file, profile, text);
            problems.push(problem.with_remedy(remedy));
        }
    }
    problems
}

/// Returns a warning for each list of labels that selects a server whose label says no.
pub(crate) fn wrong_labels(file: &str, settings: &Settings, view: &FarmView) -> Vec<Problem> {
    let Some(backend) = settings.backend("inifile") else {
        return Vec::new();
    };
    let mut problems = Vec::new();
    let mut seen = HashSet::new();
    let labelled = backend
        .profiles
        .iter()
        .filter(|it| !it.host_labels.is_empty());
    for profile in labelled.filter(|it| seen.insert(it.host_labels.as_ptr())) {
        let members = view.nodes().map(|server| &server.member);
        let labels = members.map(|member| (member.node.as_str(), &member.advert.labels));
        problems.extend(label_says_no(file, profile, labels));
    }
    problems
}

/// Returns a warning if a profile selects a server by the name of a label whose value says no.
fn label_says_no<'a>(
    file: &str,
    profile: &SessionProfile,
    mut servers: impl Iterator<Item = (&'a str, &'a Labels)>,
) -> Option<Problem> {
    let conditions = &profile.host_labels;
    let (node, (key, value)) = servers.find_map(|(node, labels)| {
        Some((node, conditions.iter().find_map(|it| labels.saying_no(it))?))
    })?;
    let problem = host_problem(
        Code::LabelSaysNo,
        file,
        profile,
        format!("@{key} also selects {node}, which has {key}={value}"),
    );
    let remedy = format!("write a value, as in @{key}=yes, or remove the label there");
    Some(problem.with_remedy(remedy))
}

/// Returns the hosts whose agents are asked through the mesh, each with its first profile.
fn mesh_hosts<'a>(
    profiles: impl Iterator<Item = &'a SessionProfile>,
    default_mode: AgentQueryMode,
) -> impl Iterator<Item = (&'a ProfileHost, &'a SessionProfile)> {
    let mut hosts = BTreeMap::new();
    for profile in profiles {
        if profile.query_mode.unwrap_or(default_mode) == AgentQueryMode::Mesh {
            for host in profile.hosts.iter() {
                hosts.entry(&host.name).or_insert((host, profile));
            }
        }
    }
    hosts.into_values()
}

/// Returns the profiles of the other modes whose hosts are all revoked, each with its first host.
fn closed_profiles<'a>(
    profiles: impl Iterator<Item = &'a SessionProfile>,
    default_mode: AgentQueryMode,
    view: &FarmView,
) -> impl Iterator<Item = (&'a ProfileHost, &'a SessionProfile)> {
    profiles
        .filter(move |it| it.query_mode.unwrap_or(default_mode) != AgentQueryMode::Mesh)
        .filter(|it| view.revoked_hosts(it).len() == it.hosts.len())
        .filter_map(|it| Some((it.hosts.first()?, it)))
}

fn unknown_host<'a>(
    file: &str,
    profile: &SessionProfile,
    host: &str,
    servers: impl Iterator<Item = &'a str>,
) -> Problem {
    let text = format!("the farm has no server {host}");
    let problem = host_problem(Code::ServerUnknown, file, profile, text);
    match nearest(host, servers) {
        Some(near) => problem.with_remedy(format!("did you mean {near}?")),
        None => problem,
    }
}

/// Returns a warning about the key `host` of a profile.
fn host_problem(
    code: Code,
    file: &str,
    profile: &SessionProfile,
    text: impl Into<String>,
) -> Problem {
    Problem {
        line: Some(profile.line),
        section: Some(profile.id.to_string()),
        key: Some("host".to_owned()),
        ..Problem::new(code, text).in_file(file)
    }
}

const REVOKED: &str = "it was revoked, and gets no users: remove it from the profile, let it join again, or run on the CA host: x2gobrokerctl release NAME";
/// Each is compared with the names of all servers.
const MAX_UNKNOWN: usize = 100;

#[cfg(test)]
mod tests {
    use proto::Labels;

    use super::{closed_profiles, label_says_no, mesh_hosts, unknown_host};
    use crate::farm::view::testing::view_with_revoked;
    use crate::profiles::{AgentQueryMode, SessionProfiles};

    #[test]
    fn label_without_a_value_that_selects_a_no_is_reported() {
        for (host, label, is_reported) in [
            ("@gpu", "gpu=No", true),
            ("@gpu", "gpu=a100", false),
            ("@gpu=no", "gpu=no", false),
        ] {
            let (profiles, _) =
                SessionProfiles::parse("profiles", &format!("[a]\nhost={host}")).unwrap();
            let labels = Labels::parse(label).unwrap();
            let found = label_says_no(
                "profiles",
                profiles.get("a").unwrap(),
                [("s1", &labels)].into_iter(),
            );
            assert_eq!(found.is_some(), is_reported, "{host} {label}");
        }
    }

    #[test]
    fn profile_is_closed_if_all_its_hosts_are_revoked() {
        let text = "[a]\nhost=s1,s2\n[b]\nhost=s2\n[c]\nhost=@all\n[d]\nhost=192.0.2.9\n";
        let (profiles, _) = SessionProfiles::parse("profiles", text).unwrap();
        let view = view_with_revoked("s2");
        let closed = closed_profiles(profiles.iter(), AgentQueryMode::None, &view);
        assert_eq!(
            Vec::from_iter(closed.map(|(_, it)| it.id.as_str())),
            ["b", "d"]
        );
    }

    #[test]
    fn only_hosts_of_the_mesh_must_be_members() {
        let text = "[a]\nhost=s1,s2 (10.0.0.2:22)\n[b]\nhost=s1,sever3\n\
                    [old]\nhost=s9\nbroker-agent-query-mode=SSH\n";
        let (profiles, _) = SessionProfiles::parse("profiles", text).unwrap();
        let hosts: Vec<_> = mesh_hosts(profiles.iter(), AgentQueryMode::Mesh).collect();
        let names: Vec<&str> = hosts.iter().map(|(host, _)| host.name.as_str()).collect();
        assert_eq!(names, ["s1", "s2", "sever3"]);
        let (_, profile) = hosts[2];
        for (host, expected) in [
            (
                "sever3",
                "profiles:3: [b] host: the farm has no server sever3; did you mean server3?",
            ),
            (
                "elsewhere",
                "profiles:3: [b] host: the farm has no server elsewhere; correct it, or let this \
                 server join",
            ),
        ] {
            let found = unknown_host("profiles", profile, host, ["server3", "s1"].into_iter());
            assert_eq!(found.to_string(), expected);
        }
    }
}
