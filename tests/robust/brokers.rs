//! Several brokers in one daemon, each with its own files.

use tests::config::BrokerConfig;
use tests::http::HttpClient;
use tests::wait::{Progress, wait_until};

use crate::small_farm::{Plan, SmallFarm};

const SALES: &str = "[sales]\nname=Sales\nhost=s1 (127.0.0.1:22001)\n";

/// A farm whose daemon serves a second broker under `/sales`.
fn farm() -> SmallFarm {
    SmallFarm::up(Plan {
        broker: |config, site| {
            let profiles = site.write("sales-profiles.conf", SALES);
            let sales = BrokerConfig::default()
                .set("global", "default-auth-mech", "none")
                .set("broker_inifile", "enable", true)
                .set("broker_inifile", "session-profiles", profiles.display())
                .set("http", "base-path", "/sales");
            config.set(
                "brokers",
                "sales",
                site.write("sales.conf", &sales).display(),
            )
        },
        ..Plan::ONE_SERVER
    })
}

fn list(client: &mut HttpClient, path: &str) -> (u16, String) {
    let fields = [
        ("task", "listsessions"),
        ("user", "alice"),
        ("password", "pw"),
    ];
    let answer = client.post_form(path, &fields).unwrap();
    (answer.status, answer.text())
}

#[test]
fn each_broker_has_its_own_profiles_and_reloads_independently() {
    let farm = farm();
    let mut client = farm.client();
    let (_, main) = list(&mut client, "/plain/");
    assert!(
        main.contains("\n[farm]\n") && !main.contains("\n[sales]\n"),
        "{main}"
    );
    let (_, sales) = list(&mut client, "/sales/plain/");
    assert!(
        sales.contains("\n[sales]\n") && !sales.contains("\n[farm]\n"),
        "{sales}"
    );
    assert_eq!(list(&mut client, "/nosuch/plain/").0, 404);
    // An invalid file of one broker does not affect the other.
    farm.site
        .write("sales.conf", "[global]\nrequire-password = perhaps\n");
    farm.site
        .write("sales-profiles.conf", &SALES.replace("[sales]", "[market]"));
    farm.site.write(
        "sessionprofiles.conf",
        "[new]\nname=New\nhost=s1 (127.0.0.1:22001)\n",
    );
    wait_until(|| {
        let (_, main) = list(&mut HttpClient::new(farm.http), "/plain/");
        Progress::when(main.contains("\n[new]\n"), || main)
    });
    // Its old configuration stays, and does not hold back its profiles.
    wait_until(|| {
        let (_, sales) = list(&mut client, "/sales/plain/");
        Progress::when(sales.contains("\n[market]\n"), || sales)
    });
}
