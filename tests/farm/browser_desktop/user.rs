//! A user with a real browser, whom a test directs. See `user.py`.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::net::UnixStream;
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};

use tests::lab::{CLIENT_HOST, Lab};
use tests::process::Process;

use crate::operator_page::save_pictures;

static N_STARTED: AtomicUsize = AtomicUsize::new(0);

pub(crate) struct User<'a> {
    lab: &'a Lab,
    orders: UnixStream,
    process: Process,
}

impl<'a> User<'a> {
    /// Starts Chromium on the client host.
    pub(crate) fn with_chromium(lab: &'a Lab) -> Self {
        Self::start(lab, "chromium", |argv| {
            lab.command(CLIENT_HOST, "root", argv).unwrap()
        })
    }

    /// Starts a browser where `command` runs programs.
    pub(crate) fn start(lab: &'a Lab, browser: &str, command: impl Fn(&[&str]) -> Command) -> Self {
        fs::write(lab.shared().join("user.py"), include_str!("user.py")).unwrap();
        fs::write(lab.shared().join("devices.py"), include_str!("devices.py")).unwrap();
        let name = format!("user{}", N_STARTED.fetch_add(1, Ordering::Relaxed));
        let [script, socket] = ["user.py", &name].map(|name| format!("{}/{name}", Lab::SHARED));
        let mut python = command(&["/usr/bin/python3", &script, browser, &socket]);
        let log = lab.shared().join(format!("{name}.log"));
        let mut process = Process::start("user", &mut python, &log).unwrap();
        process.wait_for_log(&["the user is ready"]).unwrap();
        Self {
            lab,
            orders: UnixStream::connect(lab.shared().join(name)).unwrap(),
            process,
        }
    }

    /// Evaluates an expression with the functions of `user.py`, and returns its value.
    #[track_caller]
    pub(crate) fn does(&self, expression: &str) -> String {
        writeln!(&self.orders, "{expression}").unwrap();
        let mut answer = String::new();
        BufReader::new(&self.orders).read_line(&mut answer).unwrap();
        match answer.trim_end().strip_prefix("ok") {
            Some(value) => value.trim().to_owned(),
            None => panic!("{expression}: {answer}\n{}", self.process.diagnostics()),
        }
    }

    /// For copies that a script makes in the session. Chromium asks for this permission if the last key or click was more
    /// than five seconds ago, and its question takes the keyboard.
    pub(crate) fn allow_clipboard(&self) {
        self.does(
            "browser.driver.execute_cdp_cmd('Browser.setPermission', \
            {'permission': {'name': 'clipboard-read'}, 'setting': 'granted'})",
        );
    }

    /// Like [`Self::picture`], and once more at the width of a phone.
    pub(crate) fn pictures(&self, name: &str) {
        if std::env::var_os("X2GOBROKER_PICTURES").is_some() {
            self.picture(name);
            self.does("resize(780, 1000), zoom_to(390)");
            self.picture(&format!("{name}-phone"));
            self.does("press('ctrl+0'), wait(lambda: js('return innerWidth') == 780, 'the zoom')");
        }
    }

    /// Saves a picture of the page, if X2GOBROKER_PICTURES names a folder.
    pub(crate) fn picture(&self, name: &str) {
        if std::env::var_os("X2GOBROKER_PICTURES").is_some() {
            self.does(&format!("picture('{name}')"));
            save_pictures(self.lab, &[name]);
        }
    }
}
