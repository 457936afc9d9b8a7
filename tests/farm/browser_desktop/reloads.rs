//! People who reload, double-click and open several tabs.

use tests::lab::HostName;
use tests::wait::{Progress, wait_until};

use super::tab::{Tab, Tabs};
use super::{
    PROFILES, SERVER, only_session, up_on_debian_12, up_with_settings, wait_until_nothing_is_left,
};
use crate::site::{BROKER, LabSite};

const OTHER_BROKER: HostName = HostName::broker(2);
const OFFICE: &str = "profile=office";

#[test]
#[ignore = "needs root and X2Go software; ci, all swapped"]
fn reloads_and_further_tabs_lead_to_the_same_desktop() {
    let one_each = [("global", "max-sessions-per-user", "1")];
    let site = up_with_settings(2, PROFILES, &one_each, |_| {});
    let open = |broker, query| Tab::open(&site.lab, broker, "alice", query);

    // While the start is held up, no broker knows a session.
    let gate = Gate::before(&site, "start");
    let first = open(BROKER, OFFICE);
    gate.wait_until_reached();
    drop(first);
    let reloaded = open(OTHER_BROKER, OFFICE);
    let of_other_profile = open(BROKER, "profile=full");
    for tab in [&reloaded, &of_other_profile] {
        tab.wait_for("Logging in to s1");
    }
    gate.open();
    reloaded.wait_for("picture 800x600");
    of_other_profile.wait_for("The limit on sessions is reached");
    let session = only_session(&site, "R");
    assert_eq!(gate.n_passed(), 1);

    // The newest tab wins, and gets its own size.
    let gate = Gate::before(&site, "resume");
    gate.open();
    let larger = open(BROKER, "profile=office&width=900&height=700");
    larger.wait_for("picture 900x700");
    reloaded.wait_for("You have opened this desktop in another browser window");
    assert_eq!(gate.n_passed(), 0);

    drop(larger);
    wait_until_nothing_is_left(&site);
    assert_eq!(only_session(&site, "S"), session);

    site.script(SERVER, SLOW_CLEANING);
    let gate = Gate::before(&site, "resume");
    let first = open(BROKER, OFFICE);
    gate.wait_until_reached();
    drop(first);
    let reloaded = open(OTHER_BROKER, OFFICE);
    reloaded.wait_for("Logging in to s1");
    gate.open();
    reloaded.wait_for("picture");
    assert_eq!(gate.n_passed(), 1);
    assert_eq!(site.script(SERVER, "cat /tmp/cleaned"), "SUSPENDED");

    // The desktop is suspended on an order, not because it has waited in vain.
    site.script(SERVER, "pkill -STOP -f 'x2gobroker-screen --ow[n]'");
    Tabs::new(&site.lab).log_out(OTHER_BROKER, "alice");
    reloaded.wait_for("You are no longer logged in.");
    let unread = site.script(SERVER, "ss -Hxp | awk '/x2gobroker-scre/ && $3 == 10'");
    assert_ne!(
        unread, "",
        "the owner has not got the 10 bytes of its order"
    );
    site.script(SERVER, "pkill -CONT -f 'x2gobroker-screen --ow[n]'");
    wait_until_nothing_is_left(&site);
    assert_eq!(only_session(&site, "S"), session);
}

#[test]
#[ignore = "needs root and X2Go software; all"]
fn start_that_x2gocleansessions_removes_is_repeated() {
    let site = up_on_debian_12(1, PROFILES, |_| {});
    let gate = Gate::before(&site, "start");
    let tab = Tab::open(&site.lab, BROKER, "alice", OFFICE);
    gate.wait_until_reached();
    wait_until(|| {
        let sessions = site.lab.sessions(SERVER, "alice").unwrap();
        Progress::when(sessions.is_empty(), || format!("{sessions:?}"))
    });
    gate.open();
    tab.wait_for("picture");
    let session = only_session(&site, "R");
    assert!(tab.has_seen(&session));
    let traces = site.script(SERVER, "pgrep -cx x2goagent; ls /tmp/.x2go-alice");
    assert_eq!(traces, format!("1\nC-{session}\nspool\n"));
}

/// Lets a command like that of x2gocleansessions run while a resume begins, and note the state at its end.
const SLOW_CLEANING: &str = r#"
hook=/usr/lib/x2go/extensions/pre-resume.d/000_slow_cleaning
cat >$hook <<'END'
#!/bin/sh
sh -c 'sleep 2; cat ~/.x2go/C-$1/state >/tmp/cleaned' x2gormforward "$1" </dev/null >/dev/null 2>&1 &
END
chmod 755 $hook"#;

/// A hook that holds up x2goserver's commands.
struct Gate<'a>(&'a LabSite);

impl<'a> Gate<'a> {
    /// `event` is `start` or `resume`.
    fn before(site: &'a LabSite, event: &str) -> Self {
        let hook = format!("/usr/lib/x2go/extensions/pre-{event}.d/000_gate");
        let script = "#!/bin/sh\necho >>/tmp/passed\nwhile [ -e /tmp/gate ]; do sleep 0.1; done\n";
        site.script(
            SERVER,
            &format!(
                "rm -f /usr/lib/x2go/extensions/*/000_gate /tmp/passed; touch /tmp/gate
                printf '{script}' >{hook}; chmod 755 {hook}"
            ),
        );
        Self(site)
    }

    fn wait_until_reached(&self) {
        wait_until(|| Progress::when(self.n_passed() > 0, String::new));
    }

    fn open(&self) {
        self.0.script(SERVER, "rm /tmp/gate");
    }

    fn n_passed(&self) -> usize {
        self.0.script(SERVER, "cat /tmp/passed 2>&- || true").len()
    }
}
