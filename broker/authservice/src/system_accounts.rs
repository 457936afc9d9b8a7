//! Root and the local system accounts, whose passwords only the operator page may test.
//!
//! sshd never tests root's password by default, and no agent acts for these accounts.

use nix::unistd::User;
use proto::{LoginProof, PamQuestion};
use shim::target::{self, Account};

/// Returns whether a password must be refused without asking PAM.
pub(crate) fn is_barred(question: &PamQuestion) -> bool {
    let proof = question.proof.as_ref();
    let claims = proof.and_then(|request| LoginProof::from_claims(&request.claims));
    if claims.is_some_and(|claims| claims.is_for_operator_page()) {
        return false;
    }
    let Ok(Some(user)) = User::from_name(&question.user) else {
        return false;
    };
    let read = |path| String::from_utf8_lossy_owned(std::fs::read(path).unwrap_or_default());
    let account = Account {
        name: user.name,
        user: user.uid.as_raw(),
        // Only the user ID counts: a person can have root's group.
        group: user.uid.as_raw(),
        home: user.dir,
        shell: user.shell,
    };
    let first_uid = target::first_ordinary_uid(&read(target::LOGIN_DEFS));
    is_system_account(&account, first_uid, &read("/etc/passwd"))
}

/// Directories can give low IDs to people.
fn is_system_account(account: &Account, first_ordinary_uid: u32, passwd: &str) -> bool {
    let is_local = passwd
        .lines()
        .any(|line| line.split(':').next() == Some(account.name.as_str()));
    account.user == 0 || (is_local && !target::is_ordinary(account, first_ordinary_uid))
}

#[cfg(test)]
mod tests {
    use super::{Account, is_system_account};

    #[test]
    fn only_root_and_local_accounts_with_a_system_id_count() {
        let passwd = "root:x:0:0\npostgres:x:104:104\nnobody:x:65534:65534\nann:x:1000:1000\nold:x:500:500\n";
        for (name, id, first_ordinary_uid, expected) in [
            ("root", 0, 1000, true),
            ("directory-root", 0, 1000, true),
            ("postgres", 104, 1000, true),
            ("nobody", 65534, 1000, true),
            ("old", 500, 1000, true),
            ("old", 500, 500, false),
            ("ann", 1000, 1000, false),
            ("post", 500, 1000, false),
        ] {
            let account = Account {
                name: name.to_owned(),
                user: id,
                group: id,
                home: "/".into(),
                shell: "/bin/sh".into(),
            };
            let found = is_system_account(&account, first_ordinary_uid, passwd);
            assert_eq!(found, expected, "{name}");
        }
    }
}
