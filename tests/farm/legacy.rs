//! Programs of x2gobroker 0.0.4.3 in a test farm.

use tests::lab::{CLIENT_HOST, HostName, Lab};
use tests::wait::{Progress, wait_until};

/// Selects the profile `auto` as bob, and asserts that the private key in the answer has this type, and is installed in
/// his accounts on these servers.
pub(crate) fn check_temporary_key(lab: &Lab, servers: &[HostName], key_type: &str) {
    let (desk, key) = ("desk", "/home/desk/key");
    let form = "task=selectsession&sid=auto&user=bob&password=x&login=bob";
    let url = "http://broker1:8080/plain/";
    let asked = ["curl", "-sS", "-d", form, url];
    // On a busy machine, the broker may give up before the key is installed.
    let text = wait_until(|| {
        let answer = lab.exec(CLIENT_HOST, desk, &asked).unwrap();
        match private_key(&answer) {
            Some(key) => Progress::Ready(key.to_owned()),
            None => Progress::NotYet(answer),
        }
    });
    lab.write(CLIENT_HOST, desk, key, &text).unwrap();
    let public = lab.exec(CLIENT_HOST, desk, &["ssh-keygen", "-y", "-f", key]);
    let public = public.unwrap();
    assert!(public.starts_with(key_type), "{public}");
    for server in servers {
        let installed = keys_of_bob(lab, *server);
        assert!(installed.contains(public.trim()), "{server}: {installed}");
    }
}

/// Returns the private key of an answer as ssh-keygen reads it: an OpenSSH key without the lines around it.
fn private_key(answer: &str) -> Option<&str> {
    ["OPENSSH", "RSA"].into_iter().find_map(|format| {
        let begin = answer.find(&format!("-----BEGIN {format} PRIVATE KEY-----"))?;
        let end = format!("-----END {format} PRIVATE KEY-----\n");
        answer.get(begin..answer.find(&end)? + end.len())
    })
}

/// Waits until the key of [`check_temporary_key`] is removed, 20 s after its installation.
pub(crate) fn wait_until_key_is_gone(lab: &Lab, servers: &[HostName]) {
    for server in servers {
        wait_until(|| {
            let left = keys_of_bob(lab, *server);
            Progress::when(!left.contains(" AAAA"), || format!("{server}: {left}"))
        });
    }
}

fn keys_of_bob(lab: &Lab, server: HostName) -> String {
    let file = ["cat", "/home/bob/.x2go/authorized_keys"];
    let keys = lab.exec(server, "bob", &file);
    keys.unwrap_or_default()
}
