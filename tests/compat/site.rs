//! Files of the replay farm, and the start of its replica.

use std::cell::Cell;
use std::fs;
use std::path::{Path, PathBuf};

use tests::binaries;
use tests::process::{Process, command};
use tests::site::{LoopbackSite, Replica};

use crate::sandbox::BROKER;

/// The files of the farm, and a running authservice.
#[derive(Debug)]
pub(crate) struct ReplaySite {
    // Dropped in this order: the program before its folder.
    _authservice: Process,
    files: LoopbackSite,
    n_folders: Cell<usize>,
}

impl ReplaySite {
    /// Creates the CA, and starts the authservice.
    pub(crate) fn new() -> Self {
        let files = LoopbackSite::create();
        let mut authservice = command(binaries::binary("x2gobroker-authservice").unwrap());
        authservice.arg("--socket-file").arg(files.path(SOCKET));
        let mut authservice = files.start("authservice", authservice.env("NO_COLOR", "1"));
        authservice.wait_for_log(&["ready"]).unwrap();
        Self {
            _authservice: authservice,
            files,
            n_folders: Cell::new(0),
        }
    }

    /// Creates a new folder with a unique name.
    pub(crate) fn new_folder(&self, name: &str) -> PathBuf {
        self.n_folders.set(self.n_folders.get() + 1);
        let name = format!("{name}.{}", self.n_folders.get());
        let folder = self.files.path(&name);
        fs::create_dir(&folder).unwrap();
        folder
    }

    /// Returns the folder with the certificate of a member.
    pub(crate) fn identity(&self, role: &str, node: &str) -> PathBuf {
        self.files.issue(role, node)
    }

    /// Starts a replica with the configuration and profiles of a case.
    pub(crate) fn start(&self, config: &str, profiles: &str) -> anyhow::Result<Replica> {
        let folder = self.new_folder("replica");
        let profiles_file = folder.join("sessionprofiles.conf");
        fs::write(&profiles_file, profiles)?;
        let config_file = folder.join("x2gobroker.conf");
        fs::write(
            &config_file,
            self.with_required_settings(config, &folder, &profiles_file),
        )?;
        let mut daemon = self.files.daemon_at(&config_file, &format!("{BROKER}:0"));
        daemon.env("X2GOBROKER_AUTHSERVICE_SOCKET", self.files.path(SOCKET));
        let mut process = Process::start("daemon", &mut daemon, &folder.join("daemon.log"))?;
        Ok(Replica {
            mesh: process.logged_address("broker started", "advertise")?,
            http: process.logged_address("listening for HTTP ", "address")?,
            process,
        })
    }

    /// Adds the settings that our daemon needs to the configuration of a case: the mesh, the path
    /// of the session profiles, and unless the case has settings for HTTP, `allow-get`, because the
    /// original always accepted GET, and its status for wrong passwords.
    fn with_required_settings(&self, config: &str, folder: &Path, profiles: &Path) -> String {
        let mut text = String::new();
        for line in config.lines() {
            text += line;
            text += "\n";
            if line.trim() == "[broker_inifile]" {
                let profiles = profiles.display();
                text += &format!("session-profiles = {profiles}\n");
            }
        }
        let node = "broker";
        if !config.contains("[http]") {
            text += "[http]\nallow-get = true\nrefusal = 401\n";
        }
        text + &format!(
            "[mesh]\n\
             node = {node}\n\
             identity = {}\n\
             listen = {BROKER}:0\n\
             state-directory = {}\n\
             gossip = local\n",
            self.identity("broker", node).display(),
            folder.display(),
        )
    }
}

/// The socket of the authservice. PAM uses the accounts of the sandbox.
const SOCKET: &str = "authservice.socket";
