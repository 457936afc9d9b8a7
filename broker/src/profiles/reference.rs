//! The keys of session profiles that the broker knows. x2gobroker-sessionprofiles.conf(5) lists
//! them.

use crate::ini::{KeyDoc, key};

/// Keys that only the broker uses. Clients do not get them.
#[rustfmt::skip]
pub const BROKER_KEYS: &[KeyDoc] = &[
    key("acl-users-allow", "list of users or ALL", "", "Users who may use the profile. A profile without any user or group list is available to all users. See ACCESS CONTROL."),
    key("acl-users-deny", "list of users or ALL", "", "Users who may not use the profile. Names match in any spelling that NSS accepts."),
    key("acl-users-order", "deny-allow or allow-deny", "acl-any-order", "Which user list is checked first. With deny-allow, a deny entry takes precedence over an allow entry."),
    key("acl-groups-allow", "list of groups or ALL", "", "Groups whose members may use the profile. A matching entry in a user list takes precedence."),
    key("acl-groups-deny", "list of groups or ALL", "", "Groups whose members may not use the profile."),
    key("acl-groups-order", "deny-allow or allow-deny", "acl-any-order", "Like acl-users-order, for the group lists."),
    key("acl-clients-allow", "list of addresses, networks, host names or ALL", "", "Clients that may use the profile. A profile without any client list is available to all clients."),
    key("acl-clients-deny", "list of addresses, networks, host names or ALL", "", "Clients that may not use the profile."),
    key("acl-clients-order", "deny-allow or allow-deny", "acl-any-order", "Like acl-users-order, for the client lists."),
    key("acl-any-order", "deny-allow or allow-deny", "deny-allow", "Default order for the user, group and client lists."),
    key("broker-session-autologin", "yes or no", "default-session-autologin", "Let clients log in to the servers with temporary SSH keys. See TEMPORARY KEYS."),
    key("broker-authorized-keys", "file name", "default-authorized-keys", "File on the servers in which temporary keys are installed."),
    key("broker-sshproxy-authorized-keys", "file name", "default-sshproxy-authorized-keys", "File on the SSH proxy in which temporary keys are installed."),
    key("broker-browser", "yes or no", "yes, unless broker-session-autologin is no", "Allow the profile to be opened in a browser, if browser-desktops is enabled in x2gobroker.conf(5). Browser sessions honour layout, variant, sound and clipboard (both, client, server or none). With no, the user page hides the profile. SHADOW, RDP, XDMCP and profiles that log in as a different user are never available in a browser."),
    key("broker-browser-kinds", "list of desktop, application, published and kdrive", "desktop", "The kinds of session that browsers may open. An application is a rootless session. A profile with kdrive=true needs kdrive in addition to its own kind. The user page lists profiles of other kinds with a note that they need X2Go Client."),
    key("broker-browser-files", "both, upload, download or none", "none", "The directions in which users may transfer files between a browser and their desktop. The list of files is shown only if downloads are allowed."),
    key("broker-browser-login", "key, key-and-prompts or password", "key", "How the broker logs in to a server for a browser. With key, it uses only a temporary key. With key-and-prompts, the page also shows whatever else sshd asks, such as a one-time code. With password, there is no key, so broker-session-autologin does not matter: the user types the password for sshd, and the session can get a Kerberos ticket. The last two let root on a server ask users for their passwords, and sshd asks again at each reconnection."),
    key("broker-max-sessions", "number", "", "Maximum number of sessions for this profile on all servers with x2gobroker-agentd, including suspended sessions. By default, there is no limit. Does not apply if user names another account, unless [logins] allows it. When a server goes down, its last known sessions count for another 15 minutes. See FAULTS in x2gobroker.conf(5)."),
    key("broker-idle-limit", "duration or off", "off", "Suspend a running session that has had no input for this long, such as 1h, after a warning. A limit in a server's own file takes precedence; see RULES OF THE FARM in x2gobroker-agentd.toml(5)."),
    key("broker-suspended-limit", "duration or off", "off", "Warn the user of a session that has been suspended for this long, such as 14d, and terminate it a day later unless it is resumed. Precedence is as for broker-idle-limit."),
    key("broker-reserve", "list of DAY[-DAY] HH:MM-HH:MM", "", "Weekly hours in the broker's time zone, as in Tue 10:00-12:00, Wed-Fri 14:00-16:00. During these and the hour before, new sessions of other profiles avoid this profile's servers, as long as another server has room. Nobody is refused, and sessions are resumed as usual."),
    key("broker-prefer", "list of [NETWORK] SERVER or [NETWORK] @LABEL", "", "Servers of this profile that get new sessions first, in this order. An entry with a network applies only to clients in that network, as in 10.1.0.0/16 @site=a. The servers of an entry are filled to 80 % of their memory or cores. When they have no room, or fail, the next entry is used, and then the other servers. An existing session is always resumed first."),
    key("broker-agent-query-mode", "MESH, SSH, LOCAL or NONE", "agent-query-mode", "How the broker queries the servers in this profile."),
    key("broker-agent-hostkey-policy", "RejectPolicy, WarningPolicy or AutoAddPolicy", "agent-hostkey-policy", "Policy for unknown SSH host keys of servers that have a legacy agent."),
];

/// Keys that clients get. They also get all other keys, unchanged.
#[rustfmt::skip]
pub const CLIENT_KEYS: &[KeyDoc] = &[
    key("name", "text", "", "Profile name displayed by clients. Slashes separate folders, as in Physics/Lab."),
    key("description", "text", "", "Text below the name on the user page."),
    key("icon", "image in Base64", "", "Icon in X2Go Client and on the user page, as printed by base64 -w0. The page takes a PNG, JPEG or SVG file of up to 48 KB, and otherwise shows a symbol for the kind of session."),
    key("host", "list of hosts", "localhost", "X2Go servers for this profile. Each entry is NAME[:PORT], NAME (ADDRESS[:PORT]), @KEY=VALUE or @KEY for all servers with that label, or @all. An entry that begins with ! leaves servers out, as in @all, !@class, !s3."),
    key("sshport", "port", "22", "SSH port for servers whose host entry does not specify a port."),
    key("user", "user or BROKER_USER", "BROKER_USER", "Account name on the servers. BROKER_USER stands for the user who logged in to the broker. Sessions of other accounts are resumed only if the [logins] section of x2gobroker.conf(5) allows it."),
    key("command", "program or desktop", "TERMINAL", "Desktop environment or program that the session starts. SHADOW connects to an existing desktop; see DESKTOP SHARING."),
    key("usebrokerpass", "yes or no", "", "Use the broker password to log in to the servers as well."),
    key("rootless", "yes or no", "1", "Show application windows directly on the client's desktop. Always off if command is a known desktop, such as MATE."),
    key("applications", "list of words", "TERMINAL,WWWBROWSER,MAILCLIENT,OFFICE", "Single applications listed in the client's profile editor."),
    key("usesshproxy", "yes or no", "", "Connect through an SSH proxy."),
    key("sshproxyhost", "host", "", "Host name or address of the SSH proxy."),
    key("sshproxyport", "port", "22", "Port of the SSH proxy."),
    key("sshproxysameuser", "yes or no", "", "Use the same account name on the SSH proxy as on the servers."),
    key("sshproxysamekey", "yes or no", "", "Use the same key for the SSH proxy as for the server."),
    key("fullscreen", "yes or no", "0", "Run the session in full-screen mode."),
    key("width", "number", "800", "Window width in pixels."),
    key("height", "number", "600", "Window height in pixels."),
    key("multidisp", "yes or no", "0", "Fill one monitor, selected by the display key."),
    key("xinerama", "yes or no", "1", "Make the monitor layout known to the session."),
    key("setdpi", "yes or no", "0", "Apply the dpi setting."),
    key("dpi", "number", "96", "Display resolution in dots per inch."),
    key("speed", "0 to 4", "2", "Connection speed, from 0 (modem) to 4 (LAN)."),
    key("pack", "word", "16m-jpeg", "Image compression method."),
    key("quality", "0 to 9", "9", "Image quality for compression."),
    key("usekbd", "yes or no", "1", "Apply the keyboard settings below to the session."),
    key("type", "word", "auto", "Keyboard model."),
    key("layout", "word", "", "Keyboard layout. X2Go Client ignores it."),
    key("variant", "word", "", "Keyboard layout variant. X2Go Client ignores it."),
    key("sound", "yes or no", "1", "Play sound on the client."),
    key("soundsystem", "pulse, arts or esd", "pulse", "Sound system."),
    key("soundtunnel", "yes or no", "1", "Tunnel sound through the SSH connection."),
    key("defsndport", "yes or no", "1", "Use the sound system's default port."),
    key("sndport", "port", "4713", "Port of the sound system."),
    key("print", "yes or no", "1", "Enable client-side printing."),
    key("useexports", "yes or no", "1", "Allow folder sharing in PyHoca. X2Go Client ignores it."),
    key("export", "text", "", "Shared folders, each written as PATH:1; to mount it automatically."),
    key("fstunnel", "yes or no", "1", "Tunnel folder sharing through the SSH connection."),
    key("useiconv", "yes or no", "0", "Convert the encoding of file names in shared folders."),
    key("iconvfrom", "encoding", "UTF-8", "File name encoding on the client."),
    key("iconvto", "encoding", "UTF-8", "File name encoding on the server."),
    key("kdrive", "yes or no", "0", "Use X2Go KDrive for the session. In X2Go Client, a resize or a resume can crash KDrive 0.0.0.3 while pictures move, and unsaved work is then lost. Browsers avoid that."),
    key("directrdp", "yes or no", "0", "Connect directly to an RDP server."),
    key("directxdmcp", "yes or no", "", "Connect directly to an XDMCP server."),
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
    fn each_documented_key_for_the_broker_changes_the_profile() {
        // An order has no effect without lists.
        let defaults = "[DEFAULT]\nhost=s1,s2\ncommand=MATE\n\
            acl-users-allow=ann\nacl-groups-allow=staff\nacl-clients-allow=192.0.2.9\n";
        for key in BROKER_KEYS {
            let parse = |value| {
                let text = format!("{defaults}[a]\n{}={value}\n", key.name);
                let (profiles, _) = SessionProfiles::parse("p", &text).unwrap();
                format!("{:?}", profiles.get("a").unwrap())
            };
            let [first, second] = two_values(key.kind);
            assert_eq!(parse(first), parse(first), "profiles can't be compared");
            assert_ne!(parse(first), parse(second), "{} has no effect", key.name);
        }
    }

    /// Returns two valid values of a documented type.
    fn two_values(kind: &str) -> [&str; 2] {
        match kind {
            "number" => ["1", "2"],
            "duration or off" => ["1h", "off"],
            _ if kind.starts_with("list of DAY") => ["Mon 08:00-09:00", "Tue 08:00-09:00"],
            "file name" => ["/a/%u", "/b/%u"],
            _ if kind.starts_with("list of addresses") => ["192.0.2.1", "192.0.2.2"],
            _ if kind.starts_with("list of desktop") => ["desktop", "application"],
            _ if kind.starts_with("list of") => ["s1", "s2"],
            choices => {
                [choices.split([',', ' ']).next(), choices.rsplit(' ').next()].map(Option::unwrap)
            }
        }
    }
}
