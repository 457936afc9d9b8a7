//! `x2gobroker-setup` and certbot's hook on a further host with our packages.

use tests::lab::{Booted, WebCa};
use tests::wait::{Progress, wait_until};

use crate::keys_and_tokens::assert_no_leak;
use crate::packaged_hosts::{shell, wait_until_ready};

/// Continues with the first host of a farm, and a new one that has the packages of a broker and a CA.
pub(crate) fn check_copy(first: &Booted<'_>, second: &Booted<'_>) {
    check_hook_outside_a_farm(second);
    shell(first, "x2gobroker-setup --browser-desktops");
    shell(first, &format!("{ASK_FOR_CODES}; {ENROL}; {SET_SEPARATOR}"));
    shell(
        first,
        "umask 77; x2gobroker-setup --export --with-tokens --spare-ca >/lab/bundle",
    );

    let files = || {
        shell(
            second,
            "find /etc/x2go /etc/pam.d -type f | sort | xargs sha256sum",
        )
    };
    let before = files();
    let said = shell(second, &format!("! {COPY}"));
    assert!(
        said.contains("asks for: pam_google_authenticator"),
        "{said}"
    );
    assert_eq!(files(), before);
    shell(second, &format!("{COPY} --allow-fewer-factors --spare-ca"));
    shell(
        second,
        "cd /var/lib/x2gobroker-spare-ca; grep -q issuing.key ca.pem; ! runuser -u x2gobroker cat ca.pem",
    );
    assert_no_leak(second, "the copy of a broker with a spare CA");
    wait_until_ready(second, "broker1");
    let weaker = "broker2 lacks a second factor that broker1 asks for";
    let doctor = || shell(second, "x2gobrokerctl doctor 2>&1 || true");
    wait_until(|| Progress::when(doctor().contains(weaker), doctor));
    let page = || {
        shell(
            second,
            "wget -O- --no-check-certificate https://broker2:8443/sessions/ 2>&1 || :",
        )
    };
    wait_until(|| Progress::when(page().contains("Connection refused"), page));

    shell(second, ASK_FOR_CODES);
    for command in [COPY, "! x2gobroker check-config 2>&1"] {
        let said = shell(second, command);
        assert!(
            said.contains("/srv/codes: the secrets of") && !said.contains("asks for:"),
            "{said}"
        );
    }
    shell(second, ENROL);
    wait_until(|| Progress::when(page().contains("200 OK"), page));
    let get = |arguments: &str| {
        let client = "wget -qO- --no-check-certificate https://broker2:8443";
        shell(second, &format!("{client}{arguments}"))
    };
    for (password, expected) in [
        ("pw-bob:12345678", "Access granted"),
        ("pw-bob", "Access denied"),
    ] {
        let answer = get(&format!(
            "/plain/ --post-data 'task=listsessions&user=bob&password={password}'"
        ));
        assert!(answer.contains(expected), "{password}: {answer}");
    }
    assert!(get("/sessions/").contains("Open your desktop in this browser"));
    assert!(get("/sessions/novnc/core/rfb.js").contains("class RFB"));

    shell(
        first,
        "rm /lab/bundle; sed -i /pam_google/d /etc/pam.d/common-auth",
    );
    check_retirement(first, second);
}

fn check_retirement(first: &Booted<'_>, second: &Booted<'_>) {
    let members = || shell(first, "x2gobroker-ca members 2>&1");
    wait_until(|| Progress::when(members().contains("key: broker1, broker2"), members));
    shell(second, "systemctl is-active x2gobroker-usage.timer");
    shell(
        second,
        "x2gobroker-retire; ! systemctl is-active x2gobroker-usage.timer",
    );
    assert_eq!(
        shell(
            second,
            "pgrep -a x2gobroker || :; grep -rl --exclude-dir=standalone -e -BEGIN /etc/x2go /var/lib/x2go* || :"
        ),
        ""
    );
    let known = || members() + &shell(first, "x2gobrokerctl status");
    wait_until(|| Progress::when(!known().contains("broker2"), known));
}

fn check_hook_outside_a_farm(host: &Booted<'_>) {
    let issued = WebCa::new("Own web CA").unwrap().issue("broker2").unwrap();
    let (certificate, key) = (issued.certificate, issued.key);
    let renew = format!(
        "umask 77; cd /root; echo '{certificate}' >fullchain.pem; echo '{key}' >privkey.pem
        RENEWED_LINEAGE=/root /usr/lib/x2gobroker/certbot-hook
        cat /etc/x2go/broker/ssl/broker.crt"
    );
    assert_eq!(shell(host, &renew).trim(), certificate.trim());
    shell(
        host,
        "test ! -e /var/lib/x2gobroker-ca/issuing.crt; ! systemctl is-active x2gobroker-ca",
    );
}

const COPY: &str = "x2gobroker-setup --from - </lab/bundle 2>&1";
const ASK_FOR_CODES: &str = "echo 'auth required pam_google_authenticator.so secret=/srv/codes/${USER} user=root' >>/etc/pam.d/common-auth";
/// The last line is a scratch code, which does not depend on the time.
const ENROL: &str = r#"(umask 77; mkdir /srv/codes; printf 'JBSWY3DPEHPK3PXP\n" TOTP_AUTH\n12345678\n' >/srv/codes/bob)"#;
const SET_SEPARATOR: &str = r"cd /run/systemd/system; mkdir x2gobroker-authservice.service.d
    printf '[Service]\nExecStart=\nExecStart=/usr/sbin/x2gobroker-authservice --code-separator :\n' \
        >x2gobroker-authservice.service.d/codes.conf
    systemctl daemon-reload; systemctl restart x2gobroker-authservice";
