//! x2goclient over HTTPS: private CA, untrusted certificates, wrong passwords, connectivity test.

use tests::lab::{CLIENT_HOST, ClientRelease, Desktop, HostName, Login, WebCa, password};
use tests::wait::{Progress, now, wait_until};

use crate::site::{LabSite, Setup};
use crate::ssh_broker;

#[test]
#[ignore = "needs root and X2Go software"]
fn x2goclient_starts_a_session_over_https_with_pam_through_each_replica() {
    let ca = WebCa::new("Own web CA").unwrap();
    let site = LabSite::up(Setup {
        brokers: 3,
        servers: 1,
        settings: &[("http", "https-bind", "0.0.0.0:8443")],
        web: Some(&ca),
        ..Setup::default()
    });
    let trusted = trust(&site, "own", &ca);
    let users = ["alice", "bob", "carol"];
    for (user, broker) in users.into_iter().zip(site.lab.brokers()) {
        let login = Login {
            broker_url: &format!("https://{broker}:8443/plain/"),
            user,
            profile: "Farm",
        };
        let begun = now();
        let mut desktop = Desktop::open(&site.lab, login, &["--no-menu", &trusted]).unwrap();
        desktop.type_password(&password(user)).unwrap();
        println!("{broker}: the list after {:.1?}", begun.elapsed());
        let session = desktop.wait_until_running(user).unwrap();
        println!("{} runs after {:.1?}", session.id, begun.elapsed());
        assert_eq!(session.server, HostName::server(1));
        // Only this replica asked PAM, once; selectsession used the AUTHID.
        let granted = ["PAM request finished", &format!("user={user} "), "Granted"];
        assert_eq!(site.logged(broker, &granted).len(), 1);
        assert_eq!(site.n_passwords_checked(user), 1);
    }
}

#[test]
#[ignore = "needs root and X2Go software; all"]
fn x2goclient_trusts_the_right_broker_and_asks_again_after_a_wrong_password() {
    let (own, foreign) = (WebCa::new("Own").unwrap(), WebCa::new("Foreign").unwrap());
    let site = LabSite::up(Setup {
        // x2goclient tests port 443 regardless of the URL, and SSH on the same host.
        settings: &[("http", "https-bind", "0.0.0.0:443")],
        web: Some(&own),
        ssh: true,
        ..Setup::default()
    });
    let _sshd = ssh_broker::start_sshd(&site.lab);
    check_connectivity_test(&site);
    let (trusted, untrusted) = (trust(&site, "own", &own), trust(&site, "foreign", &foreign));
    let before = site.n_requests();
    for (host, ca, what) in [
        ("broker1", &untrusted, "issuer certificate"),
        ("broker1.lab.test", &trusted, "host name did not match"),
    ] {
        let url = format!("https://{host}/plain/");
        let mut desktop = Desktop::open(&site.lab, login(&url), &["--no-menu", ca]).unwrap();
        let message = desktop.type_password_for_message(&password("alice"));
        assert_eq!(message.unwrap(), "Secure connection failed.");
        desktop.wait_for_text(what).unwrap();
        // Escape presses the button "Exit".
        desktop.answer_message("Escape").unwrap();
        desktop.wait_until_ended().unwrap();
        assert_eq!(site.n_requests(), before, "{what}");
        assert_eq!(site.n_passwords_checked("alice"), 0);
    }

    let over_https = ("https://broker1/plain/", "Login failed!");
    let over_ssh = (ssh_broker::URL, "Access denied");
    for release in ClientRelease::ALL {
        site.lab.use_client(release).unwrap();
        for (url, shown) in [over_https, over_ssh] {
            let begun = now();
            let options = ["--no-menu", &trusted];
            let mut desktop = Desktop::open(&site.lab, login(url), &options).unwrap();
            desktop.type_password_for_message("wrong").unwrap();
            desktop.wait_for_text(shown).unwrap();
            println!("{release:?}, {url}: {shown} after {:.1?}", begun.elapsed());
            desktop.answer_message("Return").unwrap();
            desktop.type_password(&password("alice")).unwrap();
            println!("the list is there after {:.1?}", begun.elapsed());
        }
    }
}

/// The test in the tool bar succeeds before the user logs in.
fn check_connectivity_test(site: &LabSite) {
    let login = login("http://broker1:8080/plain/");
    let mut desktop = Desktop::open(&site.lab, login, &["--connectivity-test"]).unwrap();
    let title = desktop.click_for_message(CONNECTIVITY_TEST_AT).unwrap();
    assert_eq!(title, "Connectivity test");
    wait_until(|| {
        let lines = desktop.log_lines(&["Elapsed: ", "received:"]);
        Progress::when(!lines.is_empty(), || "no speed was measured".to_owned())
    });
    let texts = desktop.wait_for_text(" Kb/s").unwrap();
    let n_ok = texts.iter().filter(|text| *text == "OK").count();
    assert_eq!(n_ok, 2, "{texts:#?}");
    assert_eq!(site.n_passwords_checked("alice"), 0);
}

fn login(broker_url: &str) -> Login<'_> {
    Login {
        broker_url,
        user: "alice",
        profile: "",
    }
}

/// Copies a CA certificate to the client host, and returns the option to trust it.
fn trust(site: &LabSite, name: &str, ca: &WebCa) -> String {
    let path = format!("/home/desk/{name}.pem");
    let text = ca.certificate().unwrap();
    site.lab.write(CLIENT_HOST, "desk", &path, &text).unwrap();
    format!("--broker-cacertfile={path}")
}

/// Position of the connectivity test button (a plug) in the tool bar.
const CONNECTIVITY_TEST_AT: [&str; 2] = ["63", "42"];
