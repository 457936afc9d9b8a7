//! The keys of session profiles that the broker knows. x2gobroker-sessionprofiles.conf(5) lists
//! them.

use crate::ini::{KeyDoc, key};

/// Keys that only the broker uses. Clients do not get them.
#[rustfmt::skip]
pub const BROKER_KEYS: &[KeyDoc] = &[
    key("acl-users-allow", "list of users or ALL", "", "Users who get the profile; without user and group lists, all do."),
    key("acl-users-deny", "list of users or ALL", "", "Users who do not get the profile, in any spelling of their names."),
    key("acl-users-order", "deny-allow or allow-deny", "acl-any-order", "The list that is checked first; in deny-allow, a deny entry wins."),
    key("acl-groups-allow", "list of groups or ALL", "", "Groups whose members get the profile, unless a user list names them."),
    key("acl-groups-deny", "list of groups or ALL", "", "Groups whose members do not get the profile."),
    key("acl-groups-order", "deny-allow or allow-deny", "acl-any-order", "As acl-users-order."),
    key("acl-clients-allow", "list of addresses, networks, host names or ALL", "", "Clients that get the profile; without client lists, all do."),
    key("acl-clients-deny", "list of addresses, networks, host names or ALL", "", "Clients that do not get the profile."),
    key("acl-clients-order", "deny-allow or allow-deny", "acl-any-order", "As acl-users-order."),
    key("acl-any-order", "deny-allow or allow-deny", "deny-allow", "The order for all lists without an order of their own."),
    key("broker-session-autologin", "yes or no", "default-session-autologin", "Whether clients log in to the servers with temporary keys."),
    key("broker-authorized-keys", "file name", "default-authorized-keys", "The file for temporary keys on the servers."),
    key("broker-sshproxy-authorized-keys", "file name", "default-sshproxy-authorized-keys", "The file for temporary keys on the SSH proxy."),
    key("broker-browser", "yes or no", "yes, unless broker-session-autologin is no", "Whether the desktop opens in browsers, if browser-desktops is on in x2gobroker.conf(5). Browsers use layout and variant, and clipboard (both, client, server or none). They never get single or published applications, SHADOW, RDP, XDMCP, KDrive, or a profile with another user."),
    key("broker-max-sessions", "number", "", "Sessions that may exist of this profile on all servers, including suspended ones; without it, there is no limit. Does not apply if user is set. The last known sessions of a server that is down count for 15 minutes. See FAULTS in x2gobroker.conf(5)."),
    key("broker-agent-query-mode", "MESH, SSH, LOCAL or NONE", "agent-query-mode", "How the agents of the servers are asked."),
    key("broker-agent-hostkey-policy", "RejectPolicy, WarningPolicy or AutoAddPolicy", "agent-hostkey-policy", "What happens if a legacy server has an unknown host key."),
];

/// Keys that clients get. They also get all other keys, unchanged.
#[rustfmt::skip]
pub const CLIENT_KEYS: &[KeyDoc] = &[
    key("name", "text", "", "The name that clients show."),
    key("host", "list of hosts", "localhost", "The X2Go servers, each as NAME, NAME (ADDRESS:PORT), @KEY=VALUE or @KEY for those with this label, or @all."),
    key("sshport", "port", "22", "The SSH port of servers without a port of their own."),
    key("user", "user or BROKER_USER", "BROKER_USER", "The account on the servers; BROKER_USER is the user who logged in, and sessions of other accounts are resumed only if [logins] allows it."),
    key("command", "program or desktop", "TERMINAL", "What the session starts; SHADOW shows an existing desktop."),
    key("usebrokerpass", "yes or no", "", "Whether the client uses the password of the broker for the servers, too."),
    key("rootless", "yes or no", "1", "Whether windows appear on the desktop of the client; never for desktops."),
    key("applications", "list of words", "TERMINAL,WWWBROWSER,MAILCLIENT,OFFICE", "The menu entries of published applications."),
    key("usesshproxy", "yes or no", "", "Whether clients connect through an SSH proxy."),
    key("sshproxyhost", "host", "", "The SSH proxy."),
    key("sshproxyport", "port", "22", "The port of the SSH proxy."),
    key("sshproxysameuser", "yes or no", "", "Whether the account on the servers is also used for the SSH proxy."),
    key("sshproxysamekey", "yes or no", "", "Whether the key for the server is also used for the SSH proxy."),
    key("fullscreen", "yes or no", "0", "Whether the session fills the screen."),
    key("width", "number", "800", "The width of the window."),
    key("height", "number", "600", "The height of the window."),
    key("multidisp", "yes or no", "0", "Whether a full screen covers all monitors."),
    key("xinerama", "yes or no", "1", "Whether the session knows the borders of the monitors."),
    key("setdpi", "yes or no", "0", "Whether dpi is used."),
    key("dpi", "number", "96", "The resolution in dots per inch."),
    key("speed", "0 to 4", "2", "The connection, from modem to LAN."),
    key("pack", "word", "16m-jpeg", "The compression of images."),
    key("quality", "0 to 9", "9", "The quality of compressed images."),
    key("usekbd", "yes or no", "1", "Whether the session gets the keyboard settings below."),
    key("type", "word", "auto", "The type of the keyboard."),
    key("layout", "word", "", "The layout of the keyboard."),
    key("variant", "word", "", "The variant of the layout."),
    key("sound", "yes or no", "1", "Whether sound is played on the client."),
    key("soundsystem", "pulse, arts or esd", "pulse", "The sound system."),
    key("soundtunnel", "yes or no", "1", "Whether sound goes through the SSH connection."),
    key("defsndport", "yes or no", "1", "Whether sndport is the default port of the sound system."),
    key("sndport", "port", "4713", "The port of the sound system."),
    key("print", "yes or no", "1", "Whether documents are printed on the client."),
    key("useexports", "yes or no", "1", "Whether folders of the client are shared."),
    key("export", "text", "", "The shared folders, as PATH:1; for those that are connected at once."),
    key("fstunnel", "yes or no", "1", "Whether folders are shared through the SSH connection."),
    key("useiconv", "yes or no", "0", "Whether the names of shared files are converted."),
    key("iconvfrom", "encoding", "UTF-8", "The encoding of the client's file names."),
    key("iconvto", "encoding", "UTF-8", "The encoding of the server's file names."),
    key("kdrive", "yes or no", "0", "Whether the session uses X2Go KDrive."),
    key("directrdp", "yes or no", "0", "Whether the client connects to an RDP server directly."),
    key("directxdmcp", "yes or no", "", "Whether the client connects to an XDMCP server directly."),
];

/// Returns the default of a key that clients get.
pub(super) fn default_of(key: &str) -> &'static str {
    CLIENT_KEYS
        .iter()
        .find(|known| known.name == key)
        .map_or("", |known| known.default)
}

#[cfg(test)]
mod tests {
    use super::BROKER_KEYS;
    use crate::profiles::SessionProfiles;

    #[test]
    fn documented_keys_for_the_broker_are_known() {
        for key in BROKER_KEYS.iter().map(|known| known.name) {
            let text = format!("[a]\nhost=s1\n{key}=x\n");
            let problems = match SessionProfiles::parse("p", &text) {
                Ok((_, problems)) | Err(problems) => problems,
            };
            let unknown =
                |text: &str| text.contains("not known") || text.contains("unknown ACL key");
            assert!(
                !problems.iter().any(|problem| unknown(&problem.text)),
                "{key}"
            );
        }
    }
}
