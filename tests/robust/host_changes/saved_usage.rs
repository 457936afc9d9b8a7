//! `--from` copies the saved usage.

use tests::site::LoopbackSite;

use super::brokers::{PUSH, copy_from, three_brokers};

#[test]
fn saved_usage_comes_with_a_copy_and_not_with_a_push() {
    let site = LoopbackSite::create();
    let [first, second, _third] = three_brokers(&site);
    let week = runtime::Clock::system().now().as_secs() / WEEK * WEEK;
    let save = |user: &str| {
        format!(
            r#"cd var/lib; mkdir -p x2gobroker-usage/servers x2gobroker-usage/weeks/s1; : >x2gobroker-usage/servers/s1
            printf '{{"{user}":{{"farm":[[{week},{}]]}}}}' >x2gobroker-usage/weeks/s1/{week}"#,
            week + 60
        )
    };
    first.run(&save("ann"));
    second.run(&save("bob"));
    let saved = || second.run(&format!("cat var/lib/x2gobroker-usage/weeks/s1/{week}"));
    first.run(PUSH);
    second.run(&format!("{} --dry-run", copy_from(0)));
    assert!(!saved().contains("ann"), "{}", saved());
    second.run(&copy_from(0));
    assert!(
        saved().contains("ann") && saved().contains("bob"),
        "{}",
        saved()
    );

    let export = first.run("x2gobroker-setup --export 2>/dev/null");
    let cut = site.write("cut", &export[..export.len() - 5]);
    let failure = second.try_run(&format!("x2gobroker-setup --from - <{}", cut.display()));
    assert!(
        failure
            .unwrap_err()
            .contains("the saved usage was not copied")
    );
}

const WEEK: u64 = 7 * 86_400;
