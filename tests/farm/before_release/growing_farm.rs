//! A farm from our packages gets a second broker, a certificate from certbot, and servers that come and go.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use tests::lab::{Booted, CLIENT_HOST, HostName, Lab};
use tests::wait::{Progress, wait_until};

use crate::browser_desktop::user::User;
use crate::packaged_hosts::{
    allow_ssh, boot, install, join_command, shell, system, up, wait_until_ready,
};
use crate::versions::share_new;

#[test]
#[ignore = "needs root and X2Go software; all"]
fn farm_grows_without_an_editor_and_outlives_its_first_broker() {
    let lab = up(2, 2);
    let packages = share_new(&lab);
    let system = system("browsers-13");
    let names = [lab.brokers(), lab.servers()].concat();
    let hosts = Vec::from_iter(names.iter().map(|name| boot(&lab, *name, &system)));
    let [first, second, s1, s2] = hosts.try_into().unwrap();
    let client = lab.boot_system(CLIENT_HOST, &system).unwrap();
    for broker in lab.brokers() {
        shell(
            &client,
            &format!("echo {} {NAME} >>/etc/hosts", Lab::address(broker)),
        );
    }
    allow_ssh(&first, &second);
    allow_ssh(&second, &first);
    shell(
        &s1,
        "echo 'PerSourcePenaltyExemptList 192.0.2.0/24' >/etc/ssh/sshd_config.d/50-site.conf",
    );

    // The servers join before the second broker.
    install(&first, &packages, &["common", "ca", "daemon"]);
    shell(
        &first,
        &format!("x2gobroker-setup --name {NAME} --browser-desktops"),
    );
    let join = join_command(&first, "--any-node --reuse-names --uses 100 --valid 30d");
    for server in [&s1, &s2] {
        install(server, &packages, &["common", "agent", "browser"]);
        shell(server, &join);
    }
    install(&second, &packages, &["common", "daemon"]);
    println!("{}", shell(&second, "x2gobroker-setup --from broker1"));
    for server in ["s1", "s2"] {
        wait_until_ready(&second, server);
    }
    wait_until_healthy(&second);
    let [one, two] = [1, 2].map(|number| Lab::address(HostName::broker(number)));
    let exempt = format!("persourcepenaltyexemptlist 192.0.2.0/24,{one},{two}\n");
    let settings = || shell(&s1, "sshd -T | grep ^persourcepenaltyexempt");
    wait_until(|| Progress::when(settings() == exempt, settings));

    check_updates(&first, &second);
    check_certbot(&first, &client);
    check_rounds(&first, &s2, &join);

    drop(first);
    shell(&s1, FIPS_ALGORITHMS);
    reboot(&s1);
    wait_until_ready(&second, "s1");
    let user = User::start(&lab, "firefox", |argv| client.command(argv).unwrap());
    user.does(&format!(
        "resize(1280, 800), log_in('https://{NAME}:8443/', 'alice')"
    ));
    user.does("click('Desktop'), desktop()");
    let version =
        user.does("js('return fetch(`novnc/core/decoders/h264.js`).then((it) => it.status)')");
    assert_eq!(version, "200", "this is not the noVNC of the package");
    check_usage(&second, &s1, &user);
}

/// A change on one broker reaches the other with the same command, in both directions.
fn check_updates(first: &Booted<'_>, second: &Booted<'_>) {
    let pid = || {
        shell(
            second,
            "systemctl show --property MainPID x2gobroker-daemon",
        )
    };
    let before = pid();
    let said = shell(second, "x2gobroker-setup --from broker1");
    assert!(said.contains("up to date"), "{said}");
    shell(
        first,
        "sed -i 's/^.global.$/&\\nmax-sessions-per-user = 3/' /etc/x2go/x2gobroker.conf",
    );
    let change = "Change in /etc/x2go/x2gobroker.conf: [global] max-sessions-per-user\n";
    for (host, command) in [
        (second, "x2gobroker-setup --from broker1 --dry-run"),
        (
            first,
            "x2gobroker-setup --export | ssh broker2 x2gobroker-setup --from -",
        ),
    ] {
        let said = shell(host, command);
        assert!(said.contains(change), "{said}");
    }
    assert_eq!(pid(), before);

    // Only root can read this key, so the broker could not start.
    shell(first, "chgrp root /etc/x2go/broker/ssl/broker.key");
    let said = shell(second, "! x2gobroker-setup --from broker1 2>&1");
    assert!(said.contains("keeps its earlier files"), "{said}");
    shell(first, "chgrp x2gobroker /etc/x2go/broker/ssl/broker.key");
    let said = shell(second, "x2gobroker-setup --from broker1");
    assert!(said.contains("up to date"), "{said}");
}

/// certbot issues and renews the certificate of both brokers while a user logs in at each.
fn check_certbot(first: &Booted<'_>, client: &Booted<'_>) {
    shell(first, &format!("NAME={NAME}; {START_PEBBLE}"));
    let root =
        "curl -sSf --cacert /root/pebble.crt https://localhost:15000/roots/0 >/lab/trusted.crt";
    wait_until(|| Progress::retry(first.exec(&["sh", "-ec", root])));
    shell(
        first,
        "cat /etc/x2go/broker/ssl/broker.crt >>/lab/trusted.crt",
    );
    let at_both = |command: &str| {
        [1, 2].map(|number| {
            let address = Lab::address(HostName::broker(number));
            shell(
                client,
                &command
                    .replace("NAME", NAME)
                    .replace("ADDRESS", &address.to_string()),
            )
        })
    };
    let is_done = AtomicBool::new(false);
    thread::scope(|scope| {
        let renewals = scope.spawn(|| {
            let _done = SetOnDrop(&is_done);
            let mut seen = vec![at_both(SERIAL)[0].clone()];
            for command in [&format!("{ISSUE} -d {NAME}"), RENEW] {
                let said = shell(
                    first,
                    &format!("REQUESTS_CA_BUNDLE=/root/pebble.crt {command} 2>&1"),
                );
                assert!(!said.contains("x2gobroker-join"), "{said}");
                let [one, other] = at_both(SERIAL);
                assert!(
                    one == other && !seen.contains(&one),
                    "{one} {other}\n{said}"
                );
                seen.push(one);
            }
        });
        let mut n_logins = 0;
        while !is_done.load(Ordering::Relaxed) {
            for answer in at_both(LOG_IN) {
                assert!(answer.contains("name=Desktop"), "{answer}");
                n_logins += 1;
            }
        }
        renewals.join().unwrap();
        println!("{n_logins} logins during the renewals, none failed");
    });
}

pub(super) struct SetOnDrop<'a>(pub(super) &'a AtomicBool);

impl Drop for SetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// A server leaves five times, and joins with the same token in between.
fn check_rounds(broker: &Booted<'_>, server: &Booted<'_>, join: &str) {
    for round in 1..=5 {
        if round > 1 {
            shell(server, join);
            wait_until_ready(broker, "s2");
        }
        let said = shell(server, "x2gobroker-agentd --leave");
        assert!(said.ends_with("s2 has left the farm\n"), "{said}");
    }
    let status = || shell(broker, "x2gobrokerctl status");
    wait_until(|| Progress::when(!status().contains("s2"), status));
    wait_until_healthy(broker);
    shell(server, "! systemctl is-enabled x2gobroker-agentd");
}

/// Operators see what alice takes, and the command in the manual counts her time.
fn check_usage(broker: &Booted<'_>, server: &Booted<'_>, user: &User<'_>) {
    let load =
        "x2gobrokerctl --json sessions | jq -e '.[0].memory_mb > 20 and .[0].cpu_percent >= 0'";
    wait_until(|| Progress::retry(broker.exec(&["sh", "-ec", load])));
    println!("{}", shell(broker, "x2gobrokerctl sessions --sort memory"));
    shell(
        broker,
        "curl -sS localhost:7466/metrics | grep -F 'profile_sessions{profile=\"farm\",state=\"running\"} 1'",
    );
    user.does("close_tab()");
    let events = "journalctl -u x2gobroker-agentd -o cat | jq -Rj 'fromjson? | \"\\(.event) \\(.profile) \"'";
    let wait_for = |expected: &str| {
        let events = || shell(server, events);
        wait_until(|| Progress::when(events() == expected, events));
    };
    wait_for("start farm suspend farm ");
    shell(
        server,
        "systemctl stop x2gobroker-agentd; pkill -KILL -u alice; systemctl start x2gobroker-agentd",
    );
    wait_for("start farm suspend farm end farm ");
    let manual = include_str!("../../../docs/operate.md");
    let command = manual.lines().find(|line| line.contains("| jq "));
    let hours = shell(server, command.unwrap());
    assert!(hours.starts_with("alice 0"), "{hours}");
}

/// Restarts everything but the kernel. The lab keeps the host's files only as long as that runs.
fn reboot(host: &Booted<'_>) {
    let _ends_with_the_host = host.exec(&["systemctl", "soft-reboot"]);
    let has_rebooted =
        "systemctl show --property SoftRebootsCount | grep =1 && systemctl start multi-user.target";
    wait_until(|| Progress::retry(host.exec(&["sh", "-ec", has_rebooted])));
}

pub(super) fn wait_until_healthy(host: &Booted<'_>) {
    wait_until(|| Progress::retry(host.exec(&["sh", "-ec", "x2gobrokerctl doctor >&2"])));
}

const NAME: &str = "desktops.example.org";

const FIPS_ALGORITHMS: &str = "
    keys=ecdsa-sha2-nistp256,rsa-sha2-256,rsa-sha2-512
    printf '%s\n' 'KexAlgorithms ecdh-sha2-nistp256,diffie-hellman-group16-sha512' \"HostKeyAlgorithms $keys\" \\
        \"PubkeyAcceptedAlgorithms $keys\" 'Ciphers aes256-gcm@openssh.com,aes256-ctr' >/etc/ssh/sshd_config.d/40-fips.conf";

const START_PEBBLE: &str = r#"
    cd /root
    echo "127.0.0.1 $NAME" >>/etc/hosts
    openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=localhost -addext subjectAltName=DNS:localhost \
        -keyout pebble.key -out pebble.crt
    echo '{"pebble": {"listenAddress": "127.0.0.1:14000", "managementListenAddress": "127.0.0.1:15000", "httpPort": 80,
        "tlsPort": 443, "certificate": "/root/pebble.crt", "privateKey": "/root/pebble.key"}}' >pebble.json
    systemd-run --setenv=PEBBLE_VA_NOSLEEP=1 --setenv=PEBBLE_WFE_NONCEREJECT=0 pebble -config /root/pebble.json"#;

const ISSUE: &str = "certbot certonly --non-interactive --standalone --agree-tos --register-unsafely-without-email \
    --server https://localhost:14000/dir --deploy-hook '/usr/lib/x2gobroker/certbot-hook --all'";
const RENEW: &str = "certbot renew --force-renewal --no-random-sleep-on-renew";
const SERIAL: &str =
    "openssl s_client -connect ADDRESS:8443 </dev/null | openssl x509 -noout -serial";
const LOG_IN: &str = "curl -sS --cacert /lab/trusted.crt --resolve NAME:8443:ADDRESS \
    -d 'task=listsessions&user=bob&password=pw-bob' https://NAME:8443/plain/";
