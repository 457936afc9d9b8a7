//! Startup errors of daemon and agent: each names the cause and the remedy.

use std::fmt::Display;
use std::fs::{self, Permissions};
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;
use std::time::Duration;

use tests::binaries::binary;
use tests::process::command;
use tests::site::{BROKER, LoopbackSite};
use tests::wait::now;

#[test]
fn check_config_names_missing_groups_folders_and_files() {
    let site = LoopbackSite::create();
    let config = site
        .replica(BROKER, &[])
        .set("ssh", "group", "no-such-group")
        .set("http", "unix-socket", "/nonexistent/socket")
        .set("gateway", "login", "users")
        .set("gateway", "users", "/nonexistent/users")
        .set("gateway", "certificate", "/nonexistent/crt")
        .set("gateway", "key", "/nonexistent/key");
    let config = site.write("x2gobroker.conf", &config);
    let mut check = command(binary("x2gobroker").unwrap());
    check.args(["check-config", "--defaults-file", "/dev/null", "-C"]);
    let output = check.arg(config).output().unwrap();
    let printed = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    for expected in [
        "[ssh] group: there is no group \"no-such-group\"",
        "[http] unix-socket: there is no folder /nonexistent",
        "/nonexistent/users: this does not exist, so the xpra gateway can't find its users",
        "/nonexistent/crt: this does not exist, so the xpra gateway can't start",
        "/nonexistent/key: this does not exist",
    ] {
        assert!(printed.contains(expected), "{printed}");
    }
}

#[test]
fn daemon_reports_all_configuration_errors_and_exits() {
    let site = LoopbackSite::create();
    let good = site.replica(BROKER, &[]);
    let refused = |what: &str, text: &dyn Display, words: &[&str]| {
        let config = site.write("x2gobroker.conf", text);
        check_refused(&site, what, &mut site.daemon(&config), words);
    };
    let file = site.path("x2gobroker.conf").display().to_string();
    let at = |line: u32| format!("{file}:{line}: ");

    let unparsable = "what is this\n[global]\nrequire-password = true\nno separator\n";
    refused(
        "unparsable",
        &unparsable,
        &[&at(1), &at(4), "error(s); see above"],
    );
    let wrong = "[global]\nrequire-password = perhaps\ndefault-auth-mech = magic\n\
                 [limits]\nidle-timeout = soon\n[mesh]\nlisten = everywhere\nseeds = a b, c\n\
                 [http]\nhttps-bind = 127.0.0.1:0\n";
    refused(
        "wrong values",
        &wrong,
        &[
            &at(2),
            &at(3),
            &at(5),
            &at(7),
            &at(8),
            &at(10),
            "6 error(s)",
        ],
    );
    let web = good.clone().set("global", "default-auth-mech", "https_get");
    refused(
        "https_get without a host",
        &web,
        &[&at(2), "https_get needs a [authmech_https_get] host"],
    );
    let own = good.clone().set("broker_inifile", "auth-mech", "ldap");
    refused(
        "an unknown mechanism of a backend",
        &own,
        &["auth-mech", "not one of pam, none, https_get"],
    );
    let cookie = good.set("global", "require-cookie", "perhaps");
    refused("an AUTHID", &cookie, &[&at(3), "neither true nor false"]);

    let mut missing = site.daemon(&site.path("nothing.conf"));
    check_refused(
        &site,
        "no file",
        &mut missing,
        &["nothing.conf", "can't be read", "No such file"],
    );
}

#[test]
fn daemon_refuses_foreign_certificates_and_ports_in_use() {
    let site = LoopbackSite::create();
    let good = site.replica(BROKER, &[]);
    let refused = |what: &str, text: &dyn Display, words: &[&str]| {
        let config = site.write("x2gobroker.conf", text);
        check_refused(&site, what, &mut site.daemon(&config), words);
    };
    let how = "x2gobrokerctl token --role broker --node broker1";
    let with = |identity: &str| {
        good.clone()
            .set("mesh", "identity", site.path(identity).display())
    };
    // Without seeds, the daemon would serve alone.
    let member = with("nowhere").set("mesh", "seeds", "127.0.0.1:7464");
    refused("no certificate", &member, &["nowhere", "No such file", how]);
    site.issue("broker", "broker2");
    refused(
        "another node",
        &with("broker-broker2"),
        &["is for broker/broker2", how],
    );
    site.issue("agent", BROKER);
    refused(
        "another role",
        &with("agent-broker1"),
        &["is for agent/broker1", how],
    );

    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let taken = listener.local_addr().unwrap().to_string();
    let in_use = "Address already in use";
    let mesh = good.clone().set("mesh", "listen", &taken);
    refused("the mesh port", &mesh, &[&taken, in_use]);
    let config = site.write("x2gobroker.conf", &good);
    let mut http = site.daemon_at(&config, &taken);
    check_refused(&site, "the HTTP port", &mut http, &[&taken, in_use]);
    drop(listener);

    site.write(
        "defaults.conf",
        "[daemon]\nX2GOBROKER_SSL_CERTFILE=/nowhere/tls.crt\n\
         X2GOBROKER_SSL_KEYFILE=/nowhere/tls.key\n",
    );
    refused(
        "HTTPS",
        &good,
        &["HTTPS", "/nowhere/tls.crt", "No such file"],
    );
    site.write("defaults.conf", "");

    let key = site.path("broker-broker1/leaf.key");
    fs::set_permissions(&key, Permissions::from_mode(0o640)).unwrap();
    refused("a loose key", &good, &["leaf.key", "640", "chmod"]);
}

#[test]
fn agent_reports_startup_errors_and_exits() {
    let site = LoopbackSite::create();
    let good = site.agent("s1", &[]);
    let refused = |what: &str, text: &dyn Display, words: &[&str]| {
        check_refused(&site, what, &mut site.agentd("agentd", text), words);
    };
    let with = |identity: &str| good.clone().set("identity", site.path(identity));
    refused(
        "no certificate",
        &with("nowhere"),
        &["nowhere", "leaf.crt", "No such file", "--role agent"],
    );
    let how = "x2gobrokerctl token --role agent --node s1";
    site.issue("agent", "s2");
    refused(
        "another node",
        &with("agent-s2"),
        &["is for agent/s2", "set node in the configuration", how],
    );
    site.issue("broker", "s1");
    refused(
        "another role",
        &with("broker-s1"),
        &["is for broker/s1", how],
    );
    refused(
        "invalid TOML",
        &format!("{good}what is this\n"),
        &["agentd.toml", "line 12"],
    );
    let wrong = "node = \"a b\"\nlisten = \"everywhere\"\nseeds = [\"c d\"]\ngossip = \"fast\"\n";
    refused(
        "wrong values",
        &wrong,
        &["\n  node:", "\n  listen:", "\n  seeds:", "\n  gossip:"],
    );

    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let taken = listener.local_addr().unwrap().to_string();
    let port = good.clone().set("listen", &taken);
    refused(
        "a port that is taken",
        &port,
        &[&taken, "Address already in use"],
    );

    let key = site.path("agent-s1/leaf.key");
    fs::set_permissions(key, Permissions::from_mode(0o604)).unwrap();
    refused("a loose key", &good, &["leaf.key", "604", "chmod"]);
}

/// Asserts that a program exits with status 1, and that its log contains all `words`.
fn check_refused(site: &LoopbackSite, what: &str, program: &mut Command, words: &[&str]) {
    let begun = now();
    let mut process = site.start("refused", program);
    let ended = process.wait_exit().unwrap();
    let took: Duration = begun.elapsed();
    let output = fs::read_to_string(process.log_path()).unwrap();
    println!("--- {what} ({took:.1?})\n{}", output.trim_end());
    assert_eq!(ended.code(), Some(1), "{what}: {output}");
    for word in words {
        assert!(output.contains(word), "{what}: no {word:?} in {output}");
    }
}
