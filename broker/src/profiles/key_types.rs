//! Which keys of session profiles are for clients, and the types of their values.

use super::reference::CLIENT_KEYS;

/// Whether the key is only for the broker and not sent to clients.
pub(super) fn is_broker_key(key: &str) -> bool {
    // x2gobroker 0.0.4.3 does not send `default` either.
    key == "default" || key.starts_with("acl-") || key.starts_with("broker-")
}

/// Whether clients get the value as free text, as for keys that the broker does not know.
pub(super) fn is_free_text(key: &str) -> bool {
    if is_broker_key(key) {
        return false;
    }
    let is_known = CLIENT_FLAGS.contains(&key) || CLIENT_KEYS.iter().any(|known| known.name == key);
    FREE_TEXTS.contains(&key) || !is_known
}

/// Returns the keys of X2Go Client and pyhoca.
pub fn client_keys() -> impl Iterator<Item = &'static str> + Clone {
    let documented = CLIENT_KEYS.iter().map(|known| known.name);
    documented.chain(CLIENT_FLAGS.iter().chain(OTHER_CLIENT_KEYS).copied())
}

/// Keys of clients that the broker passes on as texts.
#[rustfmt::skip]
const OTHER_CLIENT_KEYS: &[&str] = &[
    "autoconnect", "autostart", "clipboard", "directrdpsettings", "directxdmcpsettings", "display", "forwardsshagent",
    "key", "mimeboxaction", "mimeboxextensions", "rdpclient", "rdpoptions", "rdpport", "rdpserver",
    "restoreexports", "sessiontitle", "setsessiontitle", "sshproxykeyfile", "sshproxytunnel", "sshproxytype",
    "sshproxyuser", "uniquehostkeyaliases", "usemimebox", "xdmcpclient", "xdmcpserver",
];

/// The value that removes a key.
pub(super) const NOT_SET: &str = "not-set";

/// Known keys with texts that can contain any character.
const FREE_TEXTS: [&str; 4] = ["name", "description", "command", "export"];

/// Texts that X2Go Client reads as booleans.
#[rustfmt::skip]
pub(super) const CLIENT_FLAGS: &[&str] = &[
    "autologin", "directxdmcp", "krbdelegation", "krblogin", "maxdim", "published", "sshproxyautologin",
    "sshproxykrblogin", "sshproxysamekey", "sshproxysamepass", "sshproxysameuser", "startsoundsystem",
    "usebrokerpass", "usebrokerpassforproxy", "usebrokeruserforproxy", "usesshproxy",
];

/// The keys that each answer contains, and whose value is a boolean.
#[rustfmt::skip]
pub(super) const FLAGS: &[&str] = &[
    "kdrive", "defsndport", "useiconv", "fullscreen", "useexports", "print", "xinerama", "usekbd", "fstunnel",
    "multidisp", "sound", "rootless", "soundtunnel", "directrdp",
];

/// The keys that each answer contains, and whose value is a number.
#[rustfmt::skip]
pub(super) const NUMBERS: &[&str] = &[
    "height", "quality", "width", "speed", "sndport", "sshproxyport", "dpi", "sshport", "setdpi",
];
