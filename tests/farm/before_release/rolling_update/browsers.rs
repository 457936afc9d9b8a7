//! Two users with browsers: dave keeps the page that he has loaded before the update, and erin logs in all the time.

use std::collections::BTreeMap;
use std::thread;

use tests::lab::{Booted, CLIENT_HOST, HostName, Lab, WebCa};
use tests::wait::{Progress, wait_until};

use crate::browser_desktop::user::User;
use crate::browser_desktop::{DESK, FRONT_DOOR};
use crate::packaged_hosts::{shell, wait_until_placing};
use crate::requests::StopFlag;

pub(super) struct Browsers<'a> {
    servers: Vec<&'a Booted<'a>>,
    dave: User<'a>,
    erin: User<'a>,
}

impl<'a> Browsers<'a> {
    /// Turns on desktops in browsers, and starts one for each user. `host` is that setting of their profile.
    pub(super) fn start(
        lab: &'a Lab,
        hosts: &'a BTreeMap<HostName, Booted<'a>>,
        host: &str,
    ) -> Self {
        let servers = Vec::from_iter(hosts.values());
        for server in &servers {
            shell(server, ADD_USERS);
            let path = "/usr/local/bin/desk";
            shell(
                server,
                &format!("cat >{path} <<'E'\n{DESK}E\nchmod 755 {path}"),
            );
        }
        let web = WebCa::new("Own web CA").unwrap().issue("brokers").unwrap();
        for broker in lab.brokers() {
            let files = format!("certificate='{}' key='{}'", web.certificate, web.key);
            shell(&hosts[&broker], &format!("{files} host={host}; {TURN_ON}"));
            wait_until_placing(&hosts[&broker]);
            let name = format!("echo {} brokers >>/etc/hosts", Lab::address(broker));
            lab.exec(CLIENT_HOST, "root", &["sh", "-c", &name]).unwrap();
        }
        let [dave, erin] = ["dave", "erin"].map(|name| {
            let user = User::with_chromium(lab);
            user.does(&format!(
                "resize(800, 500), log_in('{FRONT_DOOR}', '{name}')"
            ));
            user.does("click('Office'), desktop(), js('window.isFirstPage = true')");
            user
        });
        Self {
            servers,
            dave,
            erin,
        }
    }

    /// Lets erin log in until `act` returns. It gets a function that lets dave type.
    pub(super) fn log_in_during<T>(&self, act: impl FnOnce(&mut dyn FnMut()) -> T) -> T {
        let done = StopFlag::default();
        let mut n_lines = 0;
        let mut work = || {
            n_lines += 1;
            self.type_line(&self.dave, "dave", n_lines);
            assert_eq!(self.dave.does("js('return window.isFirstPage')"), "True");
        };
        work();
        thread::scope(|scope| {
            let logins = scope.spawn(|| self.log_in_until(&done));
            let guard = done.guard();
            let result = act(&mut work);
            drop(guard);
            println!("{} logins in a browser", logins.join().unwrap());
            result
        })
    }

    fn log_in_until(&self, done: &StopFlag) -> usize {
        let mut n_logins = 0;
        while !done.is_set() {
            let erin = &self.erin;
            erin.does(&format!(
                "visit('{FRONT_DOOR}'), click('Log out'), see('Password')"
            ));
            erin.does(&format!("log_in('{FRONT_DOOR}', 'erin')"));
            self.open_desktop();
            n_logins += 1;
            self.type_line(erin, "erin", n_logins);
        }
        n_logins
    }

    /// A restart can interrupt the opening. erin has to click if her server has said so.
    fn open_desktop(&self) {
        let erin = &self.erin;
        let open = format!("visit('{FRONT_DOOR}sessions/desktop?profile=office'), failure()");
        let mut failure = erin.does(&open);
        wait_until(|| {
            if !failure.is_empty() {
                println!("erin clicks after \"{failure}\"");
                let is_about_broker = ["The connection was lost", "The broker can't be reached"]
                    .iter()
                    .any(|text| failure.contains(text));
                assert!(!is_about_broker, "{failure}");
                failure = erin.does(&format!("{CLICK_AGAIN}, failure()"));
            }
            Progress::when(failure.is_empty(), || failure.clone())
        });
    }

    /// Types the number of a line, until it arrives. A page that is reconnecting loses keys. A second desktop of the user
    /// would lose the earlier lines.
    fn type_line(&self, user: &User<'_>, name: &str, number: usize) {
        let read = format!("cat /home/{name}/typed 2>&- || :");
        wait_until(|| {
            assert_eq!(user.does("failure()"), "", "{name}");
            user.does(&format!(
                "click_desktop(50, 50), press('ctrl+u'), type_in('{number}.')"
            ));
            let typed = String::from_iter(self.servers.iter().map(|it| shell(it, &read)));
            let has = |number| typed.lines().any(|line| line == format!("{number}."));
            Progress::when((1..=number).all(has), || typed.clone())
        });
        self.server_of(name);
    }

    /// Asserts that a user has exactly one desktop, and returns its server.
    fn server_of(&self, name: &str) -> &Booted<'_> {
        let list = format!("pgrep -u {name} -x x2goagent || :");
        let once_per_desktop = |server| vec![server; shell(server, &list).lines().count()];
        let servers = Vec::from_iter(self.servers.iter().copied().flat_map(once_per_desktop));
        assert_eq!(servers.len(), 1, "desktops of {name}");
        servers[0]
    }
}

const CLICK_AGAIN: &str = "js('document.querySelector(`#again`).click()')";

const ADD_USERS: &str = "
    for user in dave erin; do
        useradd --create-home --shell /bin/bash $user
        echo $user:pw-$user | chpasswd
    done";

const TURN_ON: &str = r#"
    cd /etc/x2go/broker
    echo "$certificate" >web.crt
    echo "$key" | install --mode=640 --group=x2gobroker /dev/stdin web.key
    printf 'X2GOBROKER_SSL_CERTFILE=%s\nX2GOBROKER_SSL_KEYFILE=%s\n' $PWD/web.crt $PWD/web.key >>defaults.conf
    printf '[http]\nhttps-bind = 0.0.0.0:8443\nbrowser-desktops = yes\n' >>../x2gobroker.conf
    printf '[office]\nname=Office\nhost=%s\ncommand=/usr/local/bin/desk\nrootless=false\n' $host >>x2gobroker-sessionprofiles.conf
    systemctl restart x2gobroker-daemon"#;
