//! Answers of the UCCS front end, byte for byte as in x2gobroker 0.0.4.3, except for the URLs of profiles on
//! the same server. Its clients are login screens such as Arctica Greeter.

use std::collections::HashSet;

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use proto::Username;
use serde_json::{Value, json};

use crate::farm::names::{ServerAddress, address_for_client};
use crate::frontend::json::to_text;
use crate::profiles::{OptionValue, ProfileHost};
use crate::requests::list_sessions::Listed;

/// Returns the answer to an authenticated request. `api` is the version in its URL: since version 5, the
/// command of a session is in `Command`. `url` is the address of this backend.
pub fn answer(profiles: &[Listed<'_>], user: Option<&Username>, api: u8, url: &str) -> String {
    let user = user.map_or(ANONYMOUS, Username::as_str);
    let shared = shared_addresses(profiles);
    let servers = profiles
        .iter()
        .filter_map(|listed| Some(server(listed, host(listed)?, user, api, &shared)));
    // Arctica Greeter refuses a list that lacks the default server, so it must be one of `servers`.
    let default = profiles
        .iter()
        .rfind(|listed| listed.trusted_hosts().next().is_some())
        .map_or("", |listed| &listed.profile.name);
    let document = json!({
        "AdditionalManagementServers": [],
        "DefaultServer": default,
        "Name": "X2Go Session Broker",
        "RemoteDesktopServers": servers.collect::<Value>(),
        "URL": url,
    });
    to_text(&document, "  ")
}

fn server(
    listed: &Listed<'_>,
    host: &ProfileHost,
    user: &str,
    api: u8,
    shared: &HashSet<ServerAddress>,
) -> Value {
    let profile = listed.profile;
    let user = user_of(listed, user);
    if is_rdp(listed) {
        return json!({
            "Name": profile.name,
            "Password": "",
            "Username": user,
            "Protocol": "rdp",
            "DomainRequired": true,
            "WindowsDomain": "LOCAL",
            "URL": format!("http://{}/", host.target()),
        });
    }
    let (command, required) = match api {
        ..5 => ("SessionType", "SessionTypeRequired"),
        5.. => ("Command", "CommandRequired"),
    };
    // Arctica Greeter takes entries with the same URL and user for one, and starts the command of the first.
    // pam_x2go ignores the path.
    let path = if addresses(listed).any(|address| shared.contains(&address)) {
        utf8_percent_encode(profile.id.as_str(), NON_ALPHANUMERIC).to_string()
    } else {
        String::new()
    };
    json!({
        "Name": profile.name,
        "Password": "",
        "Username": user,
        "Protocol": "x2go",
        (command): profile.command,
        (required): true,
        "URL": format!("http://{}/{path}", address_for_client(host, profile.sshport)),
    })
}

/// Returns the addresses of X2Go servers that several profiles have.
fn shared_addresses(profiles: &[Listed<'_>]) -> HashSet<ServerAddress> {
    let mut seen = HashSet::new();
    let mut shared = HashSet::new();
    for listed in profiles.iter().filter(|listed| !is_rdp(listed)) {
        // A profile can name a server twice.
        let of_profile: HashSet<ServerAddress> = addresses(listed).collect();
        shared.extend(of_profile.intersection(&seen).cloned());
        seen.extend(of_profile);
    }
    shared
}

fn addresses(listed: &Listed<'_>) -> impl Iterator<Item = ServerAddress> {
    let profile = listed.profile;
    let hosts = profile.hosts.iter();
    hosts.map(|host| address_for_client(host, profile.sshport))
}

/// Returns the host of the user's session, otherwise a random one. For profiles that share the
/// desktop of another user, returns the first host.
fn host<'a>(listed: &Listed<'a>) -> Option<&'a ProfileHost> {
    let hosts = Vec::from_iter(listed.trusted_hosts());
    if listed.profile.is_shadow() {
        return hosts.first().copied();
    }
    if let Some(session) = &listed.session
        && let Some(host) = hosts
            .iter()
            .find(|host| host.name == session.server.as_str())
    {
        return Some(host);
    }
    fastrand::choice(hosts)
}

fn user_of<'a>(listed: &'a Listed<'_>, user: &'a str) -> &'a str {
    match option(listed, "user") {
        Some(OptionValue::Text(text)) => text,
        Some(OptionValue::User) => user,
        _ => "",
    }
}

fn is_rdp(listed: &Listed<'_>) -> bool {
    matches!(option(listed, "directrdp"), Some(OptionValue::Flag(true)))
}

fn option<'a>(listed: &'a Listed<'_>, name: &str) -> Option<&'a OptionValue> {
    listed
        .profile
        .options()
        .find_map(|(key, value)| (key == name).then_some(value))
}

/// The user name if no credentials are required and the client sent none.
const ANONYMOUS: &str = "anonymous";

#[cfg(test)]
mod tests {
    use proto::{NodeId, SessionState, Username};

    use super::answer;
    use crate::frontend::golden;
    use crate::profiles::SessionProfiles;
    use crate::requests::list_sessions::ListedSession;

    const URL: &str = "https://broker.lab.test:8080/uccs/inifile/";

    fn profiles(text: &str) -> SessionProfiles {
        SessionProfiles::parse("profiles", text).unwrap().0
    }

    #[test]
    fn answer_contains_the_user_and_the_host_of_their_session() {
        let profiles = profiles("[a]\nname=A\nhost=s1,s2,s3\n[b]\nname=B\nuser=not-set\n");
        let listed = golden::listed(&profiles, |profile| {
            let server = NodeId::parse("s3").unwrap();
            let state = SessionState::Suspended;
            (profile == "a").then_some(ListedSession { state, server })
        });
        let alice = Username::parse("alice").unwrap();
        let ours = answer(&listed, Some(&alice), 5, URL);
        assert!(ours.contains("\"URL\": \"http://s3:22/\",\n      \"Username\": \"alice\"\n"));
        assert!(ours.contains("\"URL\": \"http://localhost:22/\",\n      \"Username\": \"\"\n"));
        assert!(ours.contains("\"DefaultServer\": \"B\""));
    }

    #[test]
    fn profiles_on_the_same_server_have_different_urls() {
        let text = "[farm]\nhost=s1,s1\n[mate desk]\nhost=s2\n[xterm]\nhost=s2,s2\n\
                    [port]\nhost=s2\nsshport=23\n[rdp]\nhost=s1\ndirectrdp=true\n";
        let profiles = profiles(text);
        let ours = answer(&golden::listed(&profiles, |_| None), None, 5, URL);
        for expected in [
            "s1:22/",
            "s2:22/mate%20desk",
            "s2:22/xterm",
            "s2:23/",
            "s1/",
        ] {
            let url = format!("\"URL\": \"http://{expected}\"");
            assert_eq!(ours.matches(&url).count(), 1, "{expected}\n{ours}");
        }
    }

    #[test]
    fn revoked_host_is_not_offered() {
        let profiles = profiles("[a]\nname=A\nhost=s1,s2\n[b]\nname=B\nhost=s1\n");
        let mut listed = golden::listed(&profiles, |_| None);
        for entry in &mut listed {
            entry.revoked_hosts.extend(entry.profile.hosts.first());
        }
        let ours = answer(&listed, None, 5, URL);
        assert!(ours.contains("//s2:") && !ours.contains("//s1:"), "{ours}");
        assert!(ours.contains("\"DefaultServer\": \"A\","), "{ours}");
    }

    #[test]
    fn profile_without_hosts_is_skipped() {
        let answer = |text| {
            let profiles = profiles(text);
            answer(&golden::listed(&profiles, |_| None), None, 5, URL)
        };
        let ours = answer("[a]\nname=A\nhost=not-set\n");
        assert!(ours.contains("\"RemoteDesktopServers\": [],"), "{ours}");
        assert!(ours.contains("\"DefaultServer\": \"\","), "{ours}");
        let ours = answer("[a]\nname=A\n[b]\nname=B\nhost=not-set\n");
        assert!(ours.contains("\"DefaultServer\": \"A\","), "{ours}");
    }
}
