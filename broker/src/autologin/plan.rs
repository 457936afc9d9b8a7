//! Plans which hosts need a temporary key for a session profile.

use std::net::IpAddr;

use proto::{KeyGrant, PublicKey};

use crate::config::AutologinConfig;
use crate::profiles::{ProfileHost, SessionProfile, SshProxy};

/// The keys that autologin to a session profile needs.
#[derive(Clone, Copy, Debug)]
pub struct Plan<'a> {
    profile: &'a SessionProfile,
    config: &'a AutologinConfig,
    /// Whether the profile does not use autologin, and the key stands in for a broker password that sshd must not get.
    pub replaces_password: bool,
}

impl<'a> Plan<'a> {
    /// Returns the plan, or None if the client gets no key. `has_code`: the user has typed a code after the password.
    pub fn of(
        profile: &'a SessionProfile,
        config: &'a AutologinConfig,
        has_code: bool,
    ) -> Option<Self> {
        let wanted = profile.keys.wanted;
        let replaces_password =
            wanted.is_none() && !config.enabled && has_code && profile.uses_broker_password();
        (wanted.unwrap_or(config.enabled) || replaces_password).then_some(Self {
            profile,
            config,
            replaces_password,
        })
    }

    /// Returns whether a client can be promised a key: every server that it may be sent to must
    /// install it. `hosts` stand for all hosts of the profile. `installs` returns whether a host installs
    /// keys, or None if it has no live agent.
    pub fn is_certain(
        &self,
        hosts: &[&ProfileHost],
        installs: impl Fn(&ProfileHost) -> Option<bool>,
    ) -> bool {
        // Clients get the first host of a SHADOW profile even if its agent is down.
        let first = self.profile.hosts.first();
        if self.profile.is_shadow() && first.and_then(&installs) != Some(true) {
            return false;
        }
        hosts.iter().all(|host| installs(host) != Some(false)) && self.is_possible(hosts, installs)
    }

    /// Returns whether at least one server would install the key.
    pub fn is_possible(
        &self,
        hosts: &[&ProfileHost],
        installs: impl Fn(&ProfileHost) -> Option<bool>,
    ) -> bool {
        hosts.iter().any(|host| installs(host) == Some(true)) && self.passes_proxy(installs)
    }

    /// Returns whether the client can log in to the SSH proxy, if it needs the key there, too.
    fn passes_proxy(&self, installs: impl Fn(&ProfileHost) -> Option<bool>) -> bool {
        match self.proxy() {
            Some(proxy) if proxy.same_key => installs(&proxy.host) == Some(true),
            _ => true,
        }
    }

    /// The SSH proxy, if there is one.
    pub fn proxy(&self) -> Option<&'a SshProxy> {
        self.profile.keys.proxy.as_ref()
    }

    /// Returns the grant for the server's agent. Without a proxy, the key is valid only from
    /// the client's address; behind one, the server sees the address of the proxy.
    pub fn grant(&self, key: PublicKey, client: IpAddr) -> KeyGrant {
        let file_of_profile = self.profile.keys.file.as_ref();
        KeyGrant {
            key,
            client: match self.proxy() {
                Some(_) => None,
                None => bindable(client),
            },
            file: file_of_profile.unwrap_or(&self.config.file).clone(),
            life: self.config.life,
        }
    }

    /// Returns the grant for a key of this replica, with which it logs in for a browser. It needs no proxy, and no
    /// restriction to an address, since the private key never leaves this process.
    pub fn grant_for_browser(
        profile: &SessionProfile,
        config: &AutologinConfig,
        key: PublicKey,
    ) -> KeyGrant {
        KeyGrant {
            key,
            client: None,
            file: profile.keys.file.as_ref().unwrap_or(&config.file).clone(),
            life: config.life,
        }
    }

    /// Returns the grant for the proxy's agent.
    pub fn proxy_grant(&self, key: PublicKey, client: IpAddr) -> KeyGrant {
        let file_of_profile = self.profile.keys.proxy_file.as_ref();
        KeyGrant {
            key,
            client: bindable(client),
            file: file_of_profile.unwrap_or(&self.config.proxy_file).clone(),
            life: self.config.life,
        }
    }
}

/// Over SSH, a client can have no address at all. A key that is bound to the unspecified one would open nothing.
fn bindable(client: IpAddr) -> Option<IpAddr> {
    (!client.is_unspecified()).then_some(client)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use proto::{KeyFile, PublicKey};

    use super::Plan;
    use crate::config::{AutologinConfig, KeyType};
    use crate::profiles::{ProfileHost, SessionProfiles};

    fn config(enabled: bool) -> AutologinConfig {
        AutologinConfig {
            may_skip_factors: false,
            enabled,
            file: KeyFile::parse("%h/default").unwrap(),
            proxy_file: KeyFile::parse("%h/proxy").unwrap(),
            life: Duration::from_secs(20),
            key_type: KeyType::Rsa,
        }
    }

    fn profiles(text: &str) -> SessionProfiles {
        let text = format!("[a]\nhost=s1,s2,s3\n{text}");
        SessionProfiles::parse("p", &text).unwrap().0
    }

    /// The agents of s1 to s9: `y` installs keys, `n` does not, `-` is down.
    fn installs(agents: &str) -> impl Fn(&ProfileHost) -> Option<bool> {
        move |host| {
            let number: usize = host.name.strip_prefix('s')?.parse().ok()?;
            match agents.as_bytes().get(number - 1)? {
                b'y' => Some(true),
                b'n' => Some(false),
                _ => None,
            }
        }
    }

    const PROXY: &str = "usesshproxy=true\nsshproxyhost=s9\n";

    #[test]
    fn key_is_certain_only_if_all_servers_and_a_required_proxy_install_it() {
        let same_key = format!("{PROXY}sshproxysamekey=true\n");
        // Profile options, agents, key is certain, key is possible.
        for (more, agents, promised, tried) in [
            ("", "yyy", true, true),
            ("", "y--", true, true),
            ("", "yny", false, true),
            ("", "nn-", false, false),
            ("", "---", false, false),
            ("command=SHADOW\n", "yyy", true, true),
            ("command=SHADOW\n", "y--", true, true),
            ("command=SHADOW\n", "ynn", false, true),
            ("command=SHADOW\n", "nyy", false, true),
            ("command=SHADOW\n", "-yy", false, true),
            ("command=SHADOW\n", "nn-", false, false),
            (PROXY, "yyy-----n", true, true),
            (PROXY, "yyy------", true, true),
            (&same_key, "yyy-----y", true, true),
            (&same_key, "yyy-----n", false, false),
            (&same_key, "yyy------", false, false),
        ] {
            let profiles = profiles(more);
            let config = config(true);
            let plan = Plan::of(profiles.get("a").unwrap(), &config, false).unwrap();
            let hosts: Vec<&ProfileHost> = plan.profile.hosts.iter().collect();
            let found = (
                plan.is_certain(&hosts, installs(agents)),
                plan.is_possible(&hosts, installs(agents)),
            );
            assert_eq!(found, (promised, tried), "{more:?} {agents}");
        }
    }

    #[test]
    fn key_depends_on_the_profile_the_configuration_and_a_code() {
        let (on, off) = (
            "broker-session-autologin=true\n",
            "broker-session-autologin=false\n",
        );
        let reuse = "usebrokerpass=true\n";
        // The last column: whether the key replaces the password.
        for (more, enabled, has_code, expected) in [
            ("", false, false, None),
            ("", true, false, Some(false)),
            (on, false, false, Some(false)),
            (off, true, false, None),
            ("", false, true, None),
            (reuse, false, false, None),
            (reuse, false, true, Some(true)),
            (reuse, true, true, Some(false)),
            (&format!("{reuse}{on}"), false, true, Some(false)),
            (&format!("{reuse}{off}"), false, true, None),
        ] {
            let (profiles, config) = (profiles(more), config(enabled));
            let plan = Plan::of(profiles.get("a").unwrap(), &config, has_code);
            let found = plan.map(|plan| plan.replaces_password);
            assert_eq!(found, expected, "{more:?} {enabled} {has_code}");
        }
    }

    #[test]
    fn key_file_comes_from_the_profile_or_else_the_configuration() {
        let client = "10.77.0.20".parse().unwrap();
        let key =
            "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIIIIIIIIIIIIIIIIIIIIIIIIIIIIIIIIIIIIIIIIIIII";
        let key = PublicKey::parse(key).unwrap();
        let own = format!("{PROXY}broker-authorized-keys=/a\nbroker-sshproxy-authorized-keys=/b\n");
        for (more, file, proxy_file) in [
            (PROXY.to_owned(), "%h/default", "%h/proxy"),
            (own, "/a", "/b"),
        ] {
            let (profiles, config) = (profiles(&more), config(true));
            let plan = Plan::of(profiles.get("a").unwrap(), &config, false).unwrap();
            let at_server = plan.grant(key.clone(), client);
            let at_proxy = plan.proxy_grant(key.clone(), client);
            assert_eq!(at_server.file.as_str(), file);
            assert_eq!(at_proxy.file.as_str(), proxy_file);
            // The server sees the proxy's address, and the proxy the client's.
            assert_eq!((at_server.client, at_proxy.client), (None, Some(client)));
        }
        let (profiles, config) = (profiles(""), config(true));
        let plan = Plan::of(profiles.get("a").unwrap(), &config, false).unwrap();
        assert_eq!(plan.grant(key, client).client, Some(client));
    }
}
