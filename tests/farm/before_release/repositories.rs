//! The repositories of a release.

use std::fs;

use tests::lab::HostName;

use crate::packaged_hosts::{boot, shell, system, up};
use crate::repository::{self, URL, from_the_lab};

#[test]
#[ignore = "needs a release; release"]
fn signatures_cover_all_files_and_changed_lists_of_packages_are_refused() {
    let lab = &up(1, 1);
    let _web_server = repository::serve_release(lab);
    let debian = boot(lab, HostName::broker(1), &system("ready-12"));
    let el = boot(lab, HostName::server(1), &system("enterprise-linux"));
    shell(&el, VERIFY);

    let install = from_the_lab(&format!(
        "curl -sS {URL}/install.sh | sh -s x2gobroker-common 2>&1"
    ));
    for (host, list, refusal) in [
        (&debian, "apt/InRelease", "BADSIG"),
        (&el, "rpm/repodata/repomd.xml", "Bad GPG signature"),
    ] {
        let list = lab.shared().join("repository").join(list);
        let signed = fs::read_to_string(&list).unwrap();
        fs::write(
            &list,
            signed
                .replace("Origin: ", "Origin: a")
                .replace("<revision>", "<revision>1"),
        )
        .unwrap();
        let printed = shell(
            host,
            &format!("{install} || :; test ! -e /usr/sbin/x2gobrokerctl"),
        );
        assert!(printed.contains(refusal), "{printed}");
        fs::write(&list, signed).unwrap();
        shell(host, &format!("{install}; x2gobrokerctl --version"));
    }
}

const VERIFY: &str = r#"
    cd /lab/repository
    gpg --import x2gobroker.asc
    gpg --verify SHA256SUMS.asc SHA256SUMS
    sha256sum --check SHA256SUMS
    test "$(find . -type f | wc -l)" = $(($(wc -l <SHA256SUMS) + 2))"#;
