//! Search for private keys and join tokens in logs and readable files, at each stage in the life of packaged hosts.

use tests::lab::{Booted, WebCa};
use tests::wait::{Progress, wait_until};

use crate::packaged_hosts::{join_command, shell};
use crate::separate_accounts::assert_separate;

/// Continues with a host that `x2gobroker-setup` has set up, and a server that has joined it.
pub(crate) fn check_life_cycle(first: &Booted<'_>, server: &Booted<'_>) {
    assert_no_leak(first, "setup");
    assert_no_leak(server, "join");
    check_search(server);

    let ca = WebCa::new("Own web CA").unwrap();
    install_certificate_for_new_key(first, &ca);
    assert_no_leak(first, "the renewal of the HTTPS certificate");

    check_update_of_an_exposed_key(first, &ca);

    renew_farm_certificate(first, server);
    assert_no_leak(first, "the renewal of a farm certificate");
    assert_no_leak(server, "the renewal of its farm certificate");

    // An update from a version without the timer starts it, but only on an operator host.
    let update = "systemctl stop x2gobroker-usage.timer; dpkg-reconfigure x2gobroker-common; systemctl is-active x2gobroker-usage.timer";
    shell(first, update);
    shell(server, "! systemctl is-active x2gobroker-usage.timer");
    let said = shell(first, "x2gobroker-agentd --leave --deadline 1s");
    assert!(said.contains("The usage is saved on broker1"), "{said}");
    shell(first, "x2gobrokerctl usage broker1");
    let found = shell(first, "x2gobrokerctl doctor || :");
    assert!(
        found.contains("has left the farm") && !found.contains("pki/agent"),
        "{found}"
    );
    assert!(found.contains("the chain lacks the issuer"), "{found}");

    check_purge(first);
    shell(first, "test ! -e /var/lib/x2gobroker-usage");
}

fn check_update_of_an_exposed_key(first: &Booted<'_>, ca: &WebCa) {
    // As x2gobroker-setup 0.2.0 left it.
    shell(first, "cat /root/both.pem >/etc/x2go/broker/ssl/broker.crt");
    assert!(reports_exposure(first));
    let printed = shell(first, &logged(UPDATE));
    assert!(printed.contains(REPLACE_THE_KEY), "{printed}");
    assert_no_leak(first, "an update");
    assert_separate(first);

    let printed = shell(first, &logged(INSTALL_CERTIFICATE));
    assert!(printed.contains(REPLACE_THE_KEY), "{printed}");
    assert!(reports_exposure(first));

    let printed = install_certificate_for_new_key(first, ca);
    assert!(!printed.contains(REPLACE_THE_KEY), "{printed}");
    // The running broker reports the problem until its next check.
    wait_until(|| Progress::when(!reports_exposure(first), || "still reported".to_owned()));
}

/// Purges the packages, and installs them again after other accounts have got their IDs.
fn check_purge(first: &Booted<'_>) {
    let of_gateway = "install --owner=x2gobroker-gateway --group=x2gobroker-gateway --mode=640";
    shell(
        first,
        &format!("{of_gateway} /root/both.pem /etc/x2go/gateway.key"),
    );
    shell(
        first,
        "install -D --group=x2gobroker-users /dev/null /etc/x2go/own/file",
    );
    shell(
        first,
        "install -D /dev/null /var/lib/x2gobroker-setup/shares-host-keys
        cp /etc/ssh/ssh_host_rsa_key /etc/ssh/ssh_host_rsa_key.before-x2gobroker",
    );
    shell(
        first,
        "install -D /dev/null '/srv/own state/history'
        printf '[mesh]\nstate-directory = \"/srv/own state\" # moved\n' >>/etc/x2go/x2gobroker.conf",
    );
    // Without the programs, nothing orders the purges.
    let purge = "apt-get remove --yes 'x2gobroker*' && dpkg --purge x2gobroker-common && apt-get purge --yes 'x2gobroker*'";
    let said = shell(first, &logged(&format!("({purge})")));
    assert!(said.contains("Kept the SSH host keys"), "{said}");
    for key in [
        "x2gobroker-ca/issuing.key",
        "ssl/broker.key",
        "x2go/gateway.key",
        "ssh_host_rsa_key.before-x2gobroker",
    ] {
        assert!(said.contains(&format!("{key}. Delete it")), "{said}");
    }
    assert_no_leak(first, "a purge");
    assert_eq!(shell(first, "ls -A '/srv/own state'"), "");
    let changed = shell(
        first,
        "dpkg --verify x2goserver x2goserver-common x2goserver-x2goagent",
    );
    assert!(!changed.contains("/etc/x2go"), "{changed}");
    let names = "cut -d: -f1 /etc/passwd /etc/group | grep ^x2gobroker";
    assert_eq!(shell(first, names), "x2gobroker-users\n");

    shell(first, "useradd --system later");
    shell(
        first,
        "apt-get install --yes x2gobroker-ca x2gobroker-daemon",
    );
    // It fails unless the broker can read its key.
    shell(first, "x2gobroker-setup");
    let key = shell(first, "stat -c '%U %G %a' /etc/x2go/broker/ssl/broker.key");
    assert_eq!(key, "root x2gobroker 640\n");
}

/// Installs a certificate and its key from one file. Returns the output.
fn install_certificate_for_new_key(first: &Booted<'_>, ca: &WebCa) -> String {
    let issued = ca.issue("broker1").unwrap();
    let both = issued.certificate + &issued.key;
    shell(first, &format!("umask 077; echo '{both}' >/root/both.pem"));
    shell(first, &logged(INSTALL_CERTIFICATE))
}

/// Lets the server join again with a certificate that is due at once, and waits for its successor.
fn renew_farm_certificate(first: &Booted<'_>, server: &Booted<'_>) {
    shell(first, SHORTEN_CERTIFICATE_LIFE);
    let join = join_command(first, "--node s1");
    shell(server, "rm /etc/x2go/pki/agent/leaf.*");
    shell(server, &logged(&join));
    let certificate = || shell(server, "cat /etc/x2go/pki/agent/leaf.crt");
    let joined_with = certificate();
    wait_until(|| Progress::when(certificate() != joined_with, || "not renewed".to_owned()));
}

fn reports_exposure(host: &Booted<'_>) -> bool {
    // After an update, the farm has other problems for a moment.
    shell(host, "x2gobrokerctl doctor || :").contains(REPLACE_THE_KEY)
}

/// Returns a script that also appends the output of a command to a log, as cron and configuration management do.
fn logged(command: &str) -> String {
    format!(
        "{command} >/root/output 2>&1 || failed=1; tee -a /var/log/jobs </root/output; exit ${{failed-0}}"
    )
}

#[track_caller]
pub(crate) fn assert_no_leak(host: &Booted<'_>, stage: &str) {
    assert_eq!(shell(host, FIND_LEAKS), "", "after {stage}");
}

/// Shows that the search finds each kind of leak.
fn check_search(server: &Booted<'_>) {
    let found = shell(server, &format!("{PLANT_LEAKS}\n{FIND_LEAKS}"));
    let expected = [
        "/etc/planted-public",
        "/etc/planted-without-group",
        "/var/log/planted-token",
    ];
    assert_eq!(Vec::from_iter(found.lines()), expected);
    shell(server, "rm /etc/planted-* /var/log/planted-*");
}

const REPLACE_THE_KEY: &str = "replace the key";
const INSTALL_CERTIFICATE: &str =
    "x2gobroker-setup --certificate /root/both.pem --key /root/both.pem";
/// dpkg runs the same scripts as for a newer version.
const UPDATE: &str = "apt-get install --yes --reinstall x2gobroker-common x2gobroker-ca x2gobroker-daemon x2gobroker-agent";

/// Certificates are backdated, so most of this lifetime has passed when they are issued.
const SHORTEN_CERTIFICATE_LIFE: &str = r"
    mkdir -p /run/systemd/system/x2gobroker-ca.service.d
    printf '[Service]\nExecStart=\nExecStart=/usr/sbin/x2gobroker-ca serve --certificate-life 40s\n' \
        >/run/systemd/system/x2gobroker-ca.service.d/short.conf
    systemctl daemon-reload
    systemctl restart x2gobroker-ca";

/// Prints the logs and the files with a key or token. Files count if their mode admits all users, even in a closed
/// directory, or if a future account would get their owner's or group's ID. Keys are also found without their labels.
const FIND_LEAKS: &str = r"
    umask 077
    {
        echo '-----BEGIN [A-Z ]*PRIVATE KEY-----'
        echo '[0-9a-f]{64}/[0-9a-f]{32}'
        # The second line of Base64 contains secret bits in all our keys.
        find /etc/x2go /var/lib -path '*x2go*' -name '*.key' -exec sed -n '/BEGIN.*PRIVATE KEY/{n;n;s/+/[+]/g;p}' {} +
    } >/root/patterns
    test $(wc -l </root/patterns) -gt 2
    journalctl --sync
    journalctl --all --output=export >/root/journal
    grep -aq x2gobroker /root/journal
    {
        echo /root/journal
        find /var/log -path /var/log/journal -prune -o -type f -print
        find /etc /home /root /run /tmp /var -ignore_readdir_race \
            \( -path /var/cache -o -path /var/lib/apt -o -path /var/log -o -path /run/user \) -prune -o \
            -type f \( -perm -o=r -o -nouser -o -nogroup \) -print
    } >/root/files
    xargs -d '\n' env LC_ALL=C grep -slEf /root/patterns </root/files | sort";

const PLANT_LEAKS: &str = r"
    grep -v -e ----- /etc/x2go/pki/agent/leaf.key | install --mode=644 /dev/stdin /etc/planted-public
    install --mode=640 --group=54321 /etc/ssh/ssh_host_ed25519_key /etc/planted-without-group
    printf 'agent@ca:7467/%064d/%032d\n' 0 0 | install --mode=600 /dev/stdin /var/log/planted-token";
