//! What the authservice checks before it starts a program for a user, whatever the gateway has checked.

use tests::lab::password;

use crate::site::{BROKER, LabSite, Setup};

#[test]
#[ignore = "needs root and X2Go software"]
fn authservice_starts_programs_only_as_far_as_root_has_set_up_a_gateway() {
    let site = LabSite::up(Setup::default());
    site.script(BROKER, SET_UP);
    site.lab.write(BROKER, "root", "/run/ask.py", ASK).unwrap();
    site.script(BROKER, "chmod 644 /run/ask.py");
    let gateway = "x2gobroker-gateway";
    for (change, caller, user, expected) in [
        (": >$CONF", gateway, "carol", "no gateway is set up"),
        (
            "echo 'brokers = broker1' >>$CONF",
            gateway,
            "carol",
            "no gateway is set up",
        ),
        (
            "",
            "x2gobroker",
            "carol",
            "only the account x2gobroker-gateway",
        ),
        (
            "chown x2gobroker $CONF",
            gateway,
            "carol",
            "others than root can change",
        ),
        ("", gateway, "bob", "you may not start sessions"),
        (
            "usermod -s /usr/sbin/nologin carol",
            gateway,
            "carol",
            "no login shell",
        ),
        (
            "touch /run/expire",
            gateway,
            "carol",
            "your account can't be used",
        ),
        ("", gateway, "carol", "carol startxpralogin"),
    ] {
        let answer = ask(&site, change, caller, user);
        assert!(
            answer.contains(expected),
            "{change}, {caller}, {user}: {answer}"
        );
        assert_eq!(
            answer.contains("startxpralogin"),
            expected.contains("startxpralogin")
        );
    }
}

/// Logs a user in and asks for a new session, after a change of the host. Returns the answers, and what was started.
fn ask(site: &LabSite, change: &str, caller: &str, user: &str) -> String {
    let ask = format!("runuser -u {caller} -g x2gobroker -- python3 /run/ask.py");
    let script = format!(
        "CONF=/etc/x2go/x2gobroker.conf
        rm -f $CONF /run/expire /run/started; usermod -s /bin/bash -e '' carol
        printf '{SETTINGS}' >$CONF; chmod 644 $CONF
        {change}
        ticket=$({ask} {user} {password} | tee /run/login | tail -n 1)
        [ ! -e /run/expire ] || usermod -e 1 carol
        {ask} $ticket >>/run/login; cat /run/login /run/started || true",
        password = password(user),
    );
    site.script(BROKER, &script)
}

const SETTINGS: &str =
    "[gateway]\\nlogin = broker\\ncertificate = /a\\nkey = /b\\nstarters = carol\\n";

/// A script stands for the setuid program, and notes what it would start.
const SET_UP: &str = r#"
useradd --system --user-group x2gobroker-gateway
chmod 755 /etc/x2go
mkdir -p /usr/lib/x2gobroker
printf '#!/bin/sh\necho OK; [ $2 = listxpra ] || echo "$@" >/run/started\n' >/usr/lib/x2gobroker/x2gobroker-agent
chmod 755 /usr/lib/x2gobroker/x2gobroker-agent"#;

/// Sends a login (`USER PASSWORD`) or a start (`TICKET`). Prints the answer, and then the ticket in it.
const ASK: &str = r#"
import socket, sys
field = lambda number, value: bytes([number << 3 | 2, len(value)]) + value
if len(sys.argv) == 3:
    question = field(1, sys.argv[1].encode()) + field(2, sys.argv[2].encode()) + field(6, b'')
else:
    question = field(6, field(1, bytes.fromhex(sys.argv[1])) + field(3, field(1, b'touch /tmp/a')))
service = socket.socket(socket.AF_UNIX)
service.connect('/run/x2gobroker/x2gobroker-authservice.socket')
service.sendall(question)
service.shutdown(socket.SHUT_WR)
answer = service.makefile('rb').read()
print(answer.decode('ascii', 'ignore').encode('unicode_escape').decode())
print(answer[6:38].hex() if answer[4:6] == bytes([10, 32]) else '00')"#;
