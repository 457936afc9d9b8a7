//! The operator page, for programs that have not logged in.

use std::net::TcpListener;
use std::sync::LazyLock;

use tests::http::HttpClient;

use crate::small_farm::{Plan, SmallFarm, field};

#[test]
fn operator_page_needs_a_login_from_the_page_itself() {
    let farm = SmallFarm::up(Plan {
        servers: &[],
        broker: |config, _| {
            config
                .set("operators", "group", "root")
                .set("operators", "bind", "127.0.0.1:0")
        },
        ..Plan::ONE_SERVER
    });
    let line = farm.daemon.log_lines(&["listening for operators"]).pop();
    let address = field(&line.unwrap(), "address").parse().unwrap();
    let mut client = HttpClient::new(address);
    for path in ["/", "/server/s1", "/server/s1/drain", "/user?name=alice"] {
        let answer = client.get(path).unwrap();
        let found = (answer.status, answer.header("location"));
        let form = format!("/login?{path}");
        assert_eq!(found, (303, Some(form.trim_end_matches("?/"))), "{path}");
    }
    for (wanted, action) in [("/server/s1", "login?/server/s1"), ("//elsewhere", "login")] {
        let page = client.get(&format!("/login?{wanted}")).unwrap();
        assert!(
            page.text().contains(&format!("action=\"{action}\"")),
            "{}",
            page.text()
        );
    }
    let page = client.get("/login").unwrap();
    assert!(page.text().contains("Password"), "{}", page.text());
    let policy = page.header("content-security-policy");
    assert!(policy.is_some_and(|policy| policy.contains("frame-ancestors 'none'")));
    // Without the headers of a browser, these could come from any web site.
    for path in ["/login", "/logout", "/server/s1/drain"] {
        let answer = client.post_form(path, &[("user", "root")]).unwrap();
        assert_eq!(answer.status, 403, "{path}");
    }
}

static TAKEN: LazyLock<TcpListener> = LazyLock::new(|| TcpListener::bind("127.0.0.1:0").unwrap());

#[test]
fn clients_are_served_although_the_ports_for_operators_are_taken() {
    let farm = SmallFarm::up(Plan {
        servers: &[],
        broker: |config, _| {
            let taken = TAKEN.local_addr().unwrap();
            config
                .set("operators", "group", "root")
                .set("operators", "bind", taken)
                .set("status", "bind", taken)
        },
        ..Plan::ONE_SERVER
    });
    assert_eq!(farm.client().get("/").unwrap().status, 200);
    for missing in ["no operator page", "no metrics"] {
        let words = ["WARN", missing, "Address already in use"];
        assert_eq!(farm.daemon.log_lines(&words).len(), 1, "{missing}");
    }
}
