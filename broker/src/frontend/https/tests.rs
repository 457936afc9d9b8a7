mod names;
mod password_change;
mod site;

use std::sync::{Arc, Mutex};

use proptest::prelude::{ProptestConfig, prop_assert, proptest};
use tokio::net::UnixListener;

use super::backend_name;
use crate::auth::testing::{Farm, serve_passwords};
use site::FrontendSite;

#[test]
fn first_path_segment_is_the_backend() {
    for (path, name) in [
        ("", ""),
        ("inifile", "inifile"),
        ("inifile/", "inifile"),
        ("inifile/and/more", "inifile"),
        ("INIFILE/", "INIFILE"),
        ("/inifile", ""),
        // Recorded in golden/url-backend-dots.
        ("..%2Fx", ".."),
        ("ini%66ile", "inifile"),
        ("ini+file", "ini+file"),
        ("%ff%zz", "\u{fffd}%zz"),
    ] {
        assert_eq!(backend_name(path), name, "{path}");
    }
}

const ANY_PASSWORD: &str = "default-auth-mech = none";

/// Serves a configuration that accepts any user name and password.
fn open(more: &str) -> FrontendSite {
    let config = format!("[global]\n{ANY_PASSWORD}\n{more}\n");
    FrontendSite::new(&config, "[a]\nname=A\nhost=s1\n")
}

#[tokio::test]
async fn get_is_accepted_only_if_enabled() {
    let query = "?task=testcon&user=alice&password=x";
    for path in ["/plain/", "/json/"] {
        let got = open("").get(&format!("{path}{query}")).await;
        assert!(got.head.starts_with("405 "), "{}", got.head);
        let allowed = open("[http]\nallow-get = true\nrefusal = 401");
        let got = allowed.get(&format!("{path}{query}")).await;
        assert!(got.head.starts_with("200 "), "{}", got.head);
        assert!(got.head.contains("\netag: \""), "{}", got.head);
        let denied = allowed.get(&format!("{path}{query}&login=bob")).await;
        assert!(!denied.head.contains("etag"), "{}", denied.head);
    }
}

/// Collects log messages of all levels.
#[derive(Clone, Default)]
struct Log(Arc<Mutex<Vec<u8>>>);

impl std::io::Write for Log {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0.lock().unwrap().extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

#[tokio::test]
async fn passwords_in_urls_are_not_logged() {
    let log = Log::default();
    let writer = log.clone();
    let subscriber = tracing_subscriber::fmt()
        .with_max_level(tracing::Level::TRACE)
        .with_writer(move || writer.clone())
        .finish();
    let _logging = tracing::subscriber::set_default(subscriber);
    let query = "?task=listsessions&user=alice&password=hidden-word&login=bob&authid=hidden-id";
    for more in ["", "[http]\nallow-get = true"] {
        let site = open(more);
        for path in [
            "/plain/",
            "/json/",
            "/plain/ldap",
            "/nosuch",
            "/",
            "/uccs/inifile/",
        ] {
            site.get(&format!("{path}{query}")).await;
        }
        site.get(&format!("/plain/{query}&sid=%ff")).await;
    }
    let log = String::from_utf8(log.0.lock().unwrap().clone()).unwrap();
    assert!(
        log.contains("refused by the login rules") && log.contains("not UTF-8"),
        "{log}"
    );
    assert!(!log.contains("hidden"), "{log}");
}

#[tokio::test]
async fn unsupported_methods_and_paths_return_errors() {
    let site = open("enable-uccs-output = true");
    for path in [
        "/",
        "/pubkeys",
        "/pubkeys/",
        "/uccs/",
        "/uccs/inifile",
        "/uccs/inifile/",
        "/uccs/inifile/api/5/",
    ] {
        for method in ["POST", "PUT", "DELETE", "PATCH", "TRACE", "ODD"] {
            let got = site.ask(method, path, "", "x=y").await;
            assert!(got.head.starts_with("405 "), "{method} {path} {}", got.head);
        }
    }
    for path in ["/plain", "/json", "/uccs", "/nosuch", "/plainer/"] {
        assert!(site.post(path, "").await.head.starts_with("404 "), "{path}");
        assert!(site.get(path).await.head.starts_with("404 "), "{path}");
    }
}

#[tokio::test]
async fn fixed_pages_have_the_expected_content() {
    let site = open("enable-uccs-output = true");
    let works = site.get("/").await;
    let page = "<body><html><h1>X2Go Session Broker</h1><p>It works...</p></body></html>";
    assert_eq!(works.body, page);
    assert!(
        works
            .head
            .contains("content-type: text/html; charset=UTF-8\n")
    );
    for path in ["/pubkeys", "/pubkeys/"] {
        let keys = site.get(path).await;
        assert!(
            keys.body
                .ends_with(",no-pty ssh-rsa AAAA x2gobroker@broker\n")
        );
        assert!(keys.head.contains("\netag: \"") && !keys.head.contains("expires"));
    }
    let time = site.get("/uccs/inifile/").await;
    assert_eq!(time.body, "2026-11-22 07:30:00.000000");
}

#[tokio::test]
async fn health_checks_of_load_balancers_get_the_status_of_the_page() {
    let site = open("enable-uccs-output = true\n[http]\nallow-get = true");
    for path in [
        "/",
        "/pubkeys",
        "/pubkeys/",
        "/uccs/inifile/",
        "/uccs/inifile/api/5/",
        "/plain/?task=testcon&user=alice&password=x",
    ] {
        let page = site.get(path).await;
        let head = site.ask("HEAD", path, "", "").await;
        assert_eq!(head.body, "");
        let length = format!("\ncontent-length: {}\n", page.body.len());
        assert!(head.head.contains(&length), "{path} {}", head.head);
        assert_eq!(
            head.head.replace(&length, "\n"),
            page.head.replace(&length, "\n"),
            "{path}"
        );
    }
    // The default of HAProxy's `option httpchk`.
    let checked = site.ask("OPTIONS", "/", "", "").await;
    assert!(checked.head.starts_with("200 "), "{}", checked.head);
}

#[tokio::test]
async fn uccs_uses_basic_authentication() {
    let site = open("enable-uccs-output = true");
    let list = async |authorization: &str| {
        let path = "/uccs/inifile/api/5/";
        site.ask("GET", path, authorization, "").await
    };
    let asked = list("").await;
    let challenge = "www-authenticate: Basic realm=\"Authentication required\"\n";
    assert!(asked.head.starts_with("401 ") && asked.head.contains(challenge));
    // printf 'alice:pw' | base64
    let got = list("Basic YWxpY2U6cHc=").await;
    assert!(got.head.starts_with("200 "), "{}", got.head);
    assert!(got.body.contains("\"Username\": \"alice\""), "{}", got.body);
    assert!(
        got.body.contains("\"URL\": \"http://s1:22/\""),
        "{}",
        got.body
    );
    for invalid in ["Basic x", "Basic YWxpY2U=", "Bearer YWxpY2U6cHc="] {
        let got = list(invalid).await;
        assert!(got.head.starts_with("401 "), "{invalid} {}", got.head);
    }
}

#[tokio::test]
async fn uccs_accepts_the_email_address_of_a_user() {
    let farm = Farm::new("lab");
    let listener = UnixListener::bind(farm.socket()).unwrap();
    let _service = serve_passwords(listener, "pw");
    let config = "[global]\nenable-uccs-output = true\n";
    let site = FrontendSite::in_farm(&farm, config, "[a]\nname=A\nhost=s1\n");
    // printf 'alice@example.org:pw' | base64
    let address = "Basic YWxpY2VAZXhhbXBsZS5vcmc6cHc=";
    let got = site.ask("GET", "/uccs/inifile/api/5/", address, "").await;
    assert!(got.body.contains("\"Username\": \"alice\""), "{}", got.body);
}

#[tokio::test]
async fn email_address_of_an_account_causes_no_delay_for_others() {
    let farm = Farm::new("lab");
    let listener = UnixListener::bind(farm.socket()).unwrap();
    let _service = serve_passwords(listener, "pw");
    let config = "[global]\nenable-uccs-output = true\n[limits]\nfree-shared-login-failures = 1\n";
    let site = FrontendSite::in_farm(&farm, config, "[a]\nname=A\nhost=s1\n");
    let log_in = async |authorization: &str| {
        let path = "/uccs/inifile/api/5/";
        site.ask("GET", path, authorization, "").await.body
    };
    // An account of every system: printf 'daemon@example.org:pw' | base64
    for _ in 0..5 {
        let body = log_in("Basic ZGFlbW9uQGV4YW1wbGUub3JnOnB3").await;
        assert!(body.contains("\"Username\": \"daemon\""), "{body}");
    }
    // printf 'alice:pw' | base64
    let body = log_in("Basic YWxpY2U6cHc=").await;
    assert!(body.contains("\"Username\": \"alice\""), "{body}");
}

#[tokio::test]
async fn zeroconf_has_a_profile_for_this_host() {
    let site = open("[broker_zeroconf]\nenable = true\nauth-mech = none\ndesktop-shell = mate");
    let form = "task=selectsession&sid=any&user=alice&password=x";
    let got = site.post("/plain/zeroconf/", form).await;
    let server = "\nSERVER:localhost:22\n";
    assert!(got.body.ends_with(server), "{}", got.body);
    let got = site.post("/json/zeroconf/", form).await;
    let server = "\"server\": \"localhost\"";
    assert!(got.body.contains(server), "{}", got.body);
    let form = "task=listprofiles&user=alice&password=x";
    let got = site.post("/json/zeroconf/", form).await;
    assert!(got.body.contains("\"command\": \"MATE\""), "{}", got.body);
}

#[tokio::test]
async fn denied_request_returns_the_login_form_unless_401_is_set() {
    let form = "task=listsessions&user=alice&password=&authid=";
    let site = FrontendSite::new("[global]\n[http]\nrefusal = 401\n", "[a]\nhost=s1\n");
    let got = site.post("/plain/", form).await;
    assert!(got.head.starts_with("401 "), "{}", got.head);
    let site = FrontendSite::new("[global]\n", "[a]\nhost=s1\n");
    let got = site.post("/plain/", form).await;
    // X2Go Client 4.1.2 shows its login form again after this answer.
    assert!(got.head.starts_with("200 ") && got.body == "Access denied\n");
    let got = site.post("/json/", form).await;
    assert!(got.head.starts_with("401 "), "{}", got.head);
    // The client ignores errors of events. The form would interrupt the session.
    let event = form.replace("listsessions", "clientevent");
    let got = site.post("/plain/", &event).await;
    assert!(got.head.starts_with("401 "), "{}", got.head);
}

#[tokio::test]
async fn anonymous_connection_test_is_granted() {
    let site = open("");
    let got = site.post("/plain/", "task=testcon").await;
    assert_eq!(
        (got.head.get(..3), got.body.as_str()),
        (Some("200"), "Access granted\n")
    );
    for identified in ["&user=alice", "&password=x", "&authid=x"] {
        let form = format!("task=testcon{identified}");
        let got = site.post("/plain/", &form).await;
        assert_ne!(got.body, "Access granted\n", "{identified}");
    }
    assert_eq!(site.post("/json/", "task=testcon").await.body, "");
    let off = FrontendSite::new("[global]\nenable-plain-output = false\n", "");
    assert!(
        off.post("/plain/", "task=testcon")
            .await
            .head
            .starts_with("404 ")
    );
}

/// Line ends and other characters that could start a new line or header.
const INJECTED: &str = "%0d%0aINJECTED:x%0aINJECTED%0b%0c%c2%85%e2%80%a8INJECTED";

#[tokio::test]
async fn fields_can_not_inject_lines_or_headers() {
    let site = open("enable-uccs-output = true\n[http]\nallow-get = true");
    let fields = [
        "task",
        "user",
        "password",
        "login",
        "sid",
        "profile-id",
        "authid",
        "pubkey",
    ];
    for path in ["/plain/", "/json/", "/plain/zeroconf/"] {
        for task in [
            "listsessions",
            "selectsession",
            "testcon",
            "clientevent",
            "x",
        ] {
            for field in fields {
                let good = format!("task={task}&user=alice&password=x&sid=a");
                let form = format!("{good}&{field}=a{INJECTED}");
                for got in [
                    site.post(path, &form).await,
                    site.get(&format!("{path}?{form}")).await,
                ] {
                    assert!(!got.head.contains("INJECTED"), "{form} {}", got.head);
                    for line in got.body.lines() {
                        assert!(!line.starts_with("INJECTED"), "{form} {}", got.body);
                    }
                }
            }
        }
    }
    let got = site.get(&format!("/uccs/inifile{INJECTED}/api/5/")).await;
    assert!(got.head.starts_with("404 ") && !got.body.contains("INJECTED"));
}

#[test]
fn arbitrary_requests_do_not_panic() {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    let site = open("enable-uccs-output = true\n[http]\nallow-get = true");
    let path = "/(plain|json|uccs|pubkeys)?/{0,2}(inifile|zeroconf|api|%[0-9a-f]{2}|5|/){0,5}";
    let form = "((task|user|password|sid|authid)=(listsessions|listprofiles|selectsession|a|%[0-9a-f]{2}|[ -~]){0,3}&){0,6}";
    let strategy = ("(GET|POST|HEAD|PUT)", path, form);
    let config = ProptestConfig::with_cases(200);
    proptest!(config, |((method, path, form) in strategy)| {
        let path = if path.starts_with("//") { "/" } else { &path };
        let got = runtime.block_on(site.ask(&method, path, "", &form));
        prop_assert!(!got.head.starts_with("5"), "{}", got.head);
    });
}

#[tokio::test]
async fn unknown_backend_names_return_404() {
    let site = open("enable-uccs-output = true");
    for name in [
        "nosuch",
        "base",
        "inifile;x",
        "inifile%0a",
        "__import__(%27os%27)",
        "..%2F..%2Fetc",
        "%00",
        "%24(id)",
    ] {
        for path in [format!("/plain/{name}/"), format!("/json/{name}")] {
            let got = site.post(&path, "task=listsessions&user=alice").await;
            assert!(got.head.starts_with("404"), "{path}: {}", got.head);
        }
        let path = format!("/uccs/{name}/api/5/");
        let got = site.get(&path).await;
        assert!(got.head.starts_with("404"), "{path}: {}", got.head);
    }
}

#[tokio::test]
async fn selectsession_checks_acls() {
    let profiles = "[open]\nname=Open\nhost=s1\n\
                    [closed]\nname=Closed\nhost=s1\nacl-users-allow=bob\n\
                    [elsewhere]\nname=E\nhost=s1\nacl-clients-allow=192.0.2.1\n";
    let config = format!("[global]\n{ANY_PASSWORD}\n[broker_inifile]\nenable=true\n");
    let site = FrontendSite::new(&config, profiles);
    for (user, profile, is_visible) in [
        ("alice", "open", true),
        ("alice", "closed", false),
        ("bob", "closed", true),
        ("bob", "elsewhere", false),
        ("alice", "nosuch", false),
    ] {
        let form = format!("task=selectsession&sid={profile}&user={user}&password=x");
        let got = site.post("/plain/", &form).await;
        let hidden = got.body.contains("SERVER:no-server-available:22\n");
        assert_eq!(hidden, !is_visible, "{user} {profile}: {}", got.body);
    }
}
