//! Single sign-on with both providers and both browsers. The brokers run our packages on Debian 13, and the server the
//! released ones.

use tests::lab::{Booted, CLIENT_HOST, HostName, Lab};
use tests::process::Process;
use tests::wait::{Progress, wait_until};

use crate::browser_desktop::user::User;
use crate::packaged_hosts::{
    ON_SERVER, boot, install, join_command, shell, system, up, wait_until_ready,
};
use crate::sign_on::provider::{self, LEMONLDAP, PAGE, SECRET, add_names, setup_command, sign_on};
use crate::versions::{share_new, share_released};

#[test]
#[ignore = "needs root and X2Go software; all"]
fn both_providers_lead_both_browsers_to_a_desktop_on_a_released_server() {
    let lab = up(2, 1);
    let packages = share_new(&lab);
    let system = system("browsers-13");
    let _providers = [provider::start(&lab), start_node_provider(&lab)];
    let [first, second, server] = [
        HostName::broker(1),
        HostName::broker(2),
        HostName::server(1),
    ]
    .map(|name| boot(&lab, name, &system));
    let client = lab.boot_system(CLIENT_HOST, &system).unwrap();
    for host in [&first, &second, &client] {
        shell(host, &add_names());
    }
    install(&first, &packages, &["common", "ca", "daemon"]);
    install(&second, &packages, &["common", "daemon"]);
    install(&server, &share_released(&lab), ON_SERVER);
    shell(&first, SET_UP);
    shell(&server, &join_command(&first, "--role agent --node s1"));
    shell(&server, "x2gobroker-agentd --set-up-sshd");
    wait_until_ready(&first, "s1");

    let users = [
        User::with_chromium(&lab),
        User::start(&lab, "firefox", |argv| client.command(argv).unwrap()),
    ];
    for issuer in [LEMONLDAP, NODE] {
        shell(
            &first,
            &format!("{} --hide-password-form", setup_command(issuer)),
        );
        copy(&first, &second);
        wait_for_output(&[&first, &second], LOGIN_PAGE, "single sign-on");
        for user in &users {
            user.does(&format!(
                "resize(1000, 700), visit('{PAGE}desktop?profile=office')"
            ));
            sign_on(user, "alice");
            if issuer == NODE {
                user.does("click('Continue')");
            }
            user.does("desktop(), click('Log out'), see('Log in with single sign-on')");
        }
    }
    let accepted =
        "journalctl -u x2gobroker-authservice | grep -c 'sign-on finished.*Accepted' || true";
    assert_eq!(
        [&first, &second].map(|broker| shell(broker, accepted)),
        ["0\n", "4\n"]
    );
    assert_eq!(
        shell(&second, "curl -s http://localhost:8080/sessions/logo"),
        "<svg/>\n"
    );
    let readable = format!(
        "journalctl | grep {SECRET} || runuser -u x2gobroker -- grep -rsl {SECRET} /etc /var/lib/x2gobroker* || true"
    );
    assert_eq!(shell(&second, &readable), "");

    shell(
        &second,
        &format!(
            "sed -i 's/{SECRET}/outdated/; s/^lowercase.*/lowercase = true/' /etc/x2go/broker/sign-on.toml"
        ),
    );
    sign_on(&users[0], "alice");
    users[0].does("see('does not work at the moment')");
    for problem in ["the client secret", "differ: /etc/x2go/broker/sign-on.toml"] {
        wait_for_output(&[&first], DOCTOR, problem);
    }
    shell(
        &first,
        "x2gobroker-setup sign-on --off; rm /etc/x2go/broker/sign-on.toml",
    );
    copy(&first, &second);
    wait_for_output(&[&first, &second], LOGIN_PAGE, "Password");
    shell(&second, "! grep issuer /etc/x2go/broker/sign-on.toml");
    check_access_file(&first, &second);
}

/// Setup copies the rules that refuse passwords from outside, and doctor notices if a broker has other ones.
fn check_access_file(first: &Booted<'_>, second: &Booted<'_>) {
    let rules = "/etc/x2go/broker/passwords.access";
    let line = format!("auth requisite pam_access.so accessfile={rules}");
    shell(
        first,
        &format!("echo -:bob:ALL >{rules}; sed -i '1i {line}' /etc/pam.d/x2gobroker"),
    );
    copy(first, second);
    assert_eq!(shell(second, &format!("cat {rules}")), "-:bob:ALL\n");
    shell(second, &format!("echo +:ALL:ALL >{rules}"));
    wait_for_output(&[first], DOCTOR, &format!("differ: {rules}"));
}

fn copy(first: &Booted<'_>, second: &Booted<'_>) {
    shell(
        first,
        "umask 77; x2gobroker-setup --export --with-tokens >/lab/bundle",
    );
    shell(second, "x2gobroker-setup --from - --overwrite </lab/bundle");
}

#[track_caller]
fn wait_for_output(hosts: &[&Booted<'_>], command: &str, expected: &str) {
    for host in hosts {
        wait_until(|| {
            let output = shell(host, command);
            Progress::when(output.contains(expected), || output)
        });
    }
}

fn start_node_provider(lab: &Lab) -> Process {
    let system = system("browsers-13");
    let argv = [
        "chroot",
        &system,
        "node",
        "--input-type=module",
        "--eval",
        NODE_PROVIDER,
    ];
    let mut provider = lab
        .start(CLIENT_HOST, "root", "oidc-provider", &argv)
        .unwrap();
    provider.wait_for_log(&["listening"]).unwrap();
    provider
}

const DOCTOR: &str = "x2gobrokerctl doctor 2>&1 || true";
const NODE: &str = "https://node.test";
const LOGIN_PAGE: &str = "curl -s http://localhost:8080/sessions/ || true";

/// With the fast gossip for tests, brokers report different settings sooner than after ten minutes.
const SET_UP: &str = r"
    printf '[daemon]\nDAEMON_BIND_ADDRESS=0.0.0.0:8080\n' >/etc/x2go/broker/defaults.conf
    printf '[office]\nname=Office\ncommand=xterm\nrootless=false\nhost=@all\nsound=false\n' >/etc/x2go/broker/x2gobroker-sessionprofiles.conf
    echo '<svg/>' >/srv/logo.svg
    printf '[http]\npage-logo = /srv/logo.svg\n[mesh]\ngossip = local\n' >>/etc/x2go/x2gobroker.conf
    x2gobroker-setup --browser-desktops";

/// Its form for development takes any name and password.
const NODE_PROVIDER: &str = r#"
    import Provider from "oidc-provider";
    const client = { client_id: "x2go", client_secret: "secret-of-the-client", redirect_uris: ["https://desk.test/sessions/callback"] };
    const provider = new Provider("https://node.test", {
      clients: [client],
      pkce: { required: () => true },
      claims: { profile: ["preferred_username"] },
      findAccount: (_, name) => ({ accountId: name, claims: () => ({ sub: name, preferred_username: name }) }),
    });
    provider.proxy = true;
    provider.listen(9001, "127.0.0.1", () => console.log("listening"));"#;
