//! The host key and the algorithms with which brokers can log in to this sshd.

use std::fs;
use std::path::Path;

use proto::PublicKey;
use proto::screen::{
    BrowserAccess, BrowserSshd, CIPHERS, HOST_KEY_TYPES, KEY_EXCHANGES, LoginKeyType,
};
use proto::sshd::SshdSettings;

use crate::steps::sshd_rules::{accepts_user_key, allows};

/// `own_key` is the key that the agent has named to sshd, which lists it among the host keys. Blocks briefly.
pub(super) fn for_browsers(settings: &SshdSettings, own_key: &Path) -> BrowserAccess {
    for (keyword, offered) in [("KexAlgorithms", &KEY_EXCHANGES[..]), ("Ciphers", &CIPHERS)] {
        if !offered.iter().any(|name| allows(settings, keyword, name)) {
            return Err(lacks(keyword, offered));
        }
    }
    let host_key = host_key(settings, own_key)?;
    let accepts = |name| accepts_user_key(settings, name);
    // Enterprise Linux 8 has its crypto policy on the command line of sshd. In FIPS mode, it has no such host key.
    let has_ed25519 = host_key.as_str().starts_with(ED25519);
    let login_key = match (accepts(ED25519), accepts(ECDSA)) {
        (false, false) => return Err(lacks("PubkeyAcceptedAlgorithms", &[ED25519, ECDSA])),
        (true, accepts_ecdsa) if has_ed25519 || !accepts_ecdsa => LoginKeyType::Ed25519,
        _ => LoginKeyType::Ecdsa,
    };
    Ok(BrowserSshd {
        login_key: Some(login_key),
        ports: settings.ports().into_iter().collect(),
        ..BrowserSshd::with_host_key(host_key)
    })
}

fn host_key(settings: &SshdSettings, own_key: &Path) -> Result<PublicKey, String> {
    let named = settings.host_keys();
    let mut files = Vec::from_iter(named.filter(|file| Path::new(file) != own_key));
    if files.is_empty() {
        files.extend(DEFAULT_HOST_KEYS);
    }
    // With a HostKeyAgent, the settings name the public keys.
    let read = |file: &&str| {
        let line = fs::read_to_string(format!("{}.pub", file.trim_end_matches(".pub"))).ok()?;
        PublicKey::parse(line.trim()).ok()
    };
    let keys = Vec::from_iter(files.iter().filter_map(read));
    let allowed = HOST_KEY_TYPES.into_iter();
    let mut allowed = allowed.filter(|name| allows(settings, "HostKeyAlgorithms", name));
    // sshd uses the first key of a type.
    let found = allowed.find_map(|name| keys.iter().find(|key| key.as_str().starts_with(name)));
    found.cloned().ok_or_else(|| {
        "sshd has no Ed25519 or ECDSA HostKey that HostKeyAlgorithms allows, with a .pub file that all can read"
            .to_owned()
    })
}

fn lacks(keyword: &str, offered: &[&str]) -> String {
    format!("{keyword} of sshd has none of {}", offered.join(", "))
}

const ED25519: &str = "ssh-ed25519";
const ECDSA: &str = "ecdsa-sha2-nistp256";
const DEFAULT_HOST_KEYS: [&str; 2] = [
    "/etc/ssh/ssh_host_ecdsa_key",
    "/etc/ssh/ssh_host_ed25519_key",
];

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use super::{SshdSettings, for_browsers};

    #[test]
    fn keys_follow_the_settings_or_the_obstacle_is_named() {
        let here = tempfile::tempdir().unwrap();
        let mut host_keys = "hostkey /own.key\n".to_owned();
        for (name, key) in [("a", ECDSA_KEY), ("b", ED25519_KEY)] {
            fs::write(here.path().join(format!("{name}.pub")), key).unwrap();
            host_keys += &format!("hostkey {}/{name}\n", here.path().display());
        }
        for (printed, expected) in [
            ("", "ssh-ed25519 Ed25519"),
            (
                "hostkeyalgorithms ecdsa-sha2-nistp256",
                "ecdsa-sha2-nistp256 Ecdsa",
            ),
            (
                "pubkeyacceptedkeytypes ecdsa-sha2-nistp256",
                "ssh-ed25519 Ecdsa",
            ),
            (
                "hostkeyalgorithms ecdsa-sha2-nistp256\npubkeyacceptedalgorithms ssh-ed25519",
                "ecdsa-sha2-nistp256 Ed25519",
            ),
            (
                "kexalgorithms sntrup761x25519-sha512,ecdh-sha2-nistp384",
                "ssh-ed25519 Ed25519",
            ),
            (
                "kexalgorithms diffie-hellman-group16-sha512",
                "KexAlgorithms of sshd has none",
            ),
            ("ciphers aes256-ctr", "Ciphers of sshd has none"),
            (
                "pubkeyacceptedalgorithms ssh-ed25519-cert-v01@openssh.com",
                "PubkeyAcceptedAlgorithms of",
            ),
            (
                "hostkeyalgorithms rsa-sha2-512",
                "sshd has no Ed25519 or ECDSA HostKey",
            ),
        ] {
            let settings = SshdSettings::parse(&format!("{host_keys}{printed}"));
            let found = for_browsers(&settings, Path::new("/own.key")).map(|sshd| {
                let (host_key, _) = sshd.host_key.as_str().split_once(' ').unwrap();
                format!("{host_key} {:?}", sshd.login_key.unwrap())
            });
            let found = found.unwrap_or_else(|obstacle| obstacle);
            assert!(found.starts_with(expected), "{printed}: {found}");
        }
    }

    const ED25519_KEY: &str =
        "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAILnIF2X8nMjrEf13hVC5cYfTA5GZxx/WNw+RvWMB2jZ7 root@s1";
    const ECDSA_KEY: &str = "ecdsa-sha2-nistp256 AAAAE2VjZHNhLXNoYTItbmlzdHAyNTYAAAAIbmlzdHAyNTYAAABBBD89+laKJ3wN60qsYWdJLYLppGlGzLG35skjmlubwXycG3B2fuUoYv2sHVB0+U9/e+2qa67ITfbucXhLAzzjJiA= root@s1";
}
