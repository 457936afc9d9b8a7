//! X2Go servers that share a PostgreSQL session database, and their move to SQLite.

use tests::lab::{DATABASE_HOST, DIRECTORY_USERS, Desktop, HostName, Lab, Login, SERVICE};
use tests::wait::{Progress, now, wait_until};

use crate::all_servers::without_ages;
use crate::forged_sessions::start_session_process;
use crate::mesh::{operate, program, wait_for_status};
use crate::operator_commands::run;
use crate::site::{AGENT_CONFIG, BROKER, LabSite, Setup};

const S1: HostName = HostName::server(1);
const S2: HostName = HostName::server(2);
const PASSWORD: &str = "/etc/x2go/x2gobroker-agentd.pgpass";
/// As in docs/migration.md.
const ROLE: &str = "CREATE ROLE x2gobroker LOGIN PASSWORD 'secret' CONNECTION LIMIT 80; \
    GRANT SELECT ON sessions TO x2gobroker";
const WRITE_PASSWORD: &str = "install -m 600 -o \"$2\" /dev/null \"$1\"; echo secret >\"$1\"";
/// A session that seems to be bob's.
const FORGED: &str = "INSERT INTO sessions (session_id, display, server, uname, status, cookie, \
        agent_pid, client, gr_port, sound_port, fs_port) \
    VALUES ('bob-77-1797520000_stDXFCE_dp24', 77, 's1', 'bob', 'R', repeat('0', 32), 1, \
        '10.0.0.1', 1, 2, 3)";
/// Stops or starts PostgreSQL like an operator.
const PG_CTL: &str = "cd /; programs=$(ls -d /usr/lib/postgresql/*/bin | tail -n 1); \
    exec setpriv --reuid=postgres --regid=postgres --init-groups \"$programs/pg_ctl\" \
    -D /var/lib/postgresql/lab -l /var/lib/postgresql/lab/log -o '-c listen_addresses=*' \
    -m fast -w \"$1\"";

/// Starts two servers with a shared database, and gives their agents access to it.
fn up() -> LabSite {
    let site = LabSite::up(Setup {
        servers: 2,
        shared_database: true,
        ..Setup::default()
    });
    let lab = &site.lab;
    let agent = program("x2gobroker-agentd");
    let check = [&agent, "--config", AGENT_CONFIG, "--check"];
    let refused = lab.exec(S1, SERVICE, &check).unwrap_err();
    let refused = format!("{refused:#}");
    let reason = format!(
        "x2gobroker-agentd: x2goserver uses backend=postgres, but the agent can't \
        read the password file {PASSWORD}"
    );
    assert!(refused.contains(&reason), "{refused}");
    wait_for_status(&site.lab, S1, PASSWORD);

    sql(lab, "postgres", ROLE);
    for server in [S1, S2] {
        let write = ["sh", "-ec", WRITE_PASSWORD, "write", PASSWORD, SERVICE];
        lab.exec(server, "root", &write).unwrap();
    }
    lab.exec(S1, SERVICE, &check).unwrap();
    // Root can read this file, but the check must not rely on that.
    lab.exec(S1, "root", &["chown", "root", PASSWORD]).unwrap();
    let refused = format!("{:#}", lab.exec(S1, "root", &check).unwrap_err());
    assert!(refused.contains(&reason), "{refused}");
    lab.exec(S1, "root", &["chown", SERVICE, PASSWORD]).unwrap();
    // It must not run while sessions are moved.
    let stop = ["pkill", "-f", "x2gocleansessions"];
    lab.exec(S1, "root", &stop).unwrap();
    site
}

#[test]
#[ignore = "needs root and X2Go software"]
fn sessions_in_postgresql_are_offered_and_survive_the_move_to_sqlite() {
    let site = up();
    let lab = &site.lab;

    check_accounts(&site);

    sql(lab, "x2gouser_alice", FORGED);
    wait_until(|| {
        let ignored = ["ignored rows of the session database", "Forged: 1"];
        let lines = site.agent(S1).log_lines(&ignored);
        Progress::when(lines.len() == 1, || format!("{lines:?}"))
    });
    let offered = site.caller.select(BROKER, "bob", "farm").answer.unwrap();
    assert!(offered.session_info.is_empty(), "{}", offered.text);

    let suspended = "bob-61-1797520000_stRTERMINAL_dp24";
    let (pid, _process) = start_session_process(lab, S1, "bob", suspended, 61);
    let insert = format!(
        "INSERT INTO sessions VALUES ('{suspended}', 61, 'bob', 's1', '10.0.0.1', 'S', now(), \
            now(), repeat('0', 32), {pid}, 30061, 30062, 30063)"
    );
    sql(lab, "x2gouser_bob", &insert);
    wait_for_status(&site.lab, S1, "sessions: 0 running, 1 suspended");
    operate(lab, S2, &["drain", "--reason", "all sessions on s1"]);
    let (working, running) = site.start_session(BROKER, "alice", "Farm");
    wait_for_status(&site.lab, S1, "sessions: 1 running, 1 suspended");
    wait_for_status(&site.lab, S2, "sessions: 0 running, 0 suspended");
    let assert_offered = || {
        let call = site.caller.select(BROKER, "bob", "farm");
        assert_eq!(call.server().unwrap(), "s1");
        let answer = call.answer.unwrap();
        let fields: Vec<&str> = answer.session_info[0].split('|').collect();
        let expected = (suspended, "S", "0".repeat(32), Some(&"bob"));
        let offered = (fields[1], fields[4], fields[6].to_owned(), fields.get(14));
        assert_eq!(offered, expected, "{}", answer.text);
    };
    assert_offered();

    let pg_ctl = |action| {
        let pg_ctl = ["sh", "-ec", PG_CTL, "pg_ctl", action];
        lab.exec(DATABASE_HOST, "root", &pg_ctl).unwrap();
    };
    let begun = now();
    pg_ctl("stop");
    wait_for_status(
        &site.lab,
        S1,
        "not ready \"can't connect to PostgreSQL on db",
    );
    println!("not ready {:.1?} after PostgreSQL", begun.elapsed());
    pg_ctl("start");
    let begun = now();
    wait_for_status(&site.lab, S1, "s1: ready");
    println!("ready {:.1?} after PostgreSQL", begun.elapsed());

    let list = || without_ages(&lab.exec(S1, "alice", &["x2golistsessions"]).unwrap());
    let before = list();
    let ann = DIRECTORY_USERS[0];
    let of_ann = "EXAMPLEann-62-1797520000_stRTERMINAL_dp24";
    let (pid, _process_of_ann) = start_session_process(lab, S1, ann, of_ann, 62);
    let insert = format!(
        "INSERT INTO sessions VALUES ('{of_ann}', 62, '{ann}', 's1', '10.0.0.1', 'R', now(), \
            now(), repeat('0', 32), {pid}, 30071, 30072, 30073); \
         UPDATE sessions SET creator_id = 'x2gouser_' || uname WHERE display = 62"
    );
    sql(lab, "x2godbuser", &insert);
    move_sessions(lab, &[&running.id, suspended, of_ann]);
    // x2goserver finds the session although it stores another name in SQLite.
    let suspend = ["/usr/lib/x2go/x2gochangestatus", "S", of_ann];
    lab.exec(S1, ann, &suspend).unwrap();
    let status =
        "sqlite3 /var/lib/x2go/x2go_sessions 'SELECT status FROM sessions WHERE display = 62'";
    assert_eq!(site.script(S1, status), "S\n");
    lab.start_session_cleaner(S1).unwrap();
    let left = sql(
        lab,
        "postgres",
        "SELECT count(*) FROM sessions WHERE server = 's1'",
    );
    assert_eq!(left, "0\n");
    // With PostgreSQL, alice also sees the row that she has forged. With SQLite, there are two more
    // ports.
    let (_forged, before) = before.trim_end().split_once('\n').unwrap();
    assert_eq!(list(), format!("{before}|-1|-1\n"));
    wait_for_status(&site.lab, S1, &running.id);
    assert_offered();
    // Alice works on, and gets the same session at another client.
    wait_until(|| {
        working.type_into("XTerm", "touch ~/moved").unwrap();
        Progress::retry(lab.exec(S1, "alice", &["ls", "/home/alice/moved"]))
    });
    let mut other = Desktop::log_in(lab, Login::new("alice", "Farm")).unwrap();
    other.wait_until_seen("XTerm").unwrap();
    let listed = lab.x2golistsessions(S1, "alice").unwrap();
    let listed: Vec<&str> = listed.iter().map(|session| session.id.as_str()).collect();
    assert_eq!(listed, [running.id]);
}

/// Moves the sessions of the first server, which must be `ids`.
fn move_sessions(lab: &Lab, ids: &[&str]) {
    let program = program("x2gobroker-move-sessions");
    let listed = lab.exec(S1, "root", &[&program, "--dry-run"]).unwrap();
    let moved = lab.exec(S1, "root", &[&program]).unwrap();
    for id in ids {
        assert!(listed.contains(id) && moved.contains(id), "{listed}{moved}");
    }
    let summary = format!("\n{} sessions moved; ", ids.len());
    assert!(moved.contains(&summary), "{moved}");
}

fn sql(lab: &Lab, role: &str, text: &str) -> String {
    let psql = ["psql", "-U", role, "-d", "x2go_sessions", "-Atc", text];
    lab.exec(DATABASE_HOST, "root", &psql).unwrap()
}

/// Accounts without a role are named before their first login, and those that SQLite refuses before a move.
fn check_accounts(site: &LabSite) {
    let lab = &site.lab;
    for script in [
        "mv /home/carol /home/away",
        "mv /home/away /home/carol; rm ~carol/.x2go/pgsqlpass",
    ] {
        site.script(S1, script);
        wait_until(|| {
            let checked = run(lab, "x2gobrokerctl check-login carol");
            Progress::when(checked.contains("x2godbadmin --adduser"), || checked)
        });
    }
    sql(
        lab,
        "postgres",
        r#"CREATE ROLE "x2gouser_eva lang"; CREATE ROLE "x2gouser_CORP\ben""#,
    );
    let mover = program("x2gobroker-move-sessions");
    let said = site.script(S1, &format!("{mover} --dry-run 2>&1; ! {mover} 2>&1"));
    assert!(
        said.contains("here: eva lang\n") && said.contains("here: eva lang. Rename"),
        "{said}"
    );
    sql(lab, "postgres", r#"DROP ROLE "x2gouser_eva lang""#);
}
