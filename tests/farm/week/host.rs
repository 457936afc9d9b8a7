//! The host of a week, which is both broker and server.

use std::fs;

use tests::lab::{Booted, Lab};

use super::plan::Environment;
use crate::packaged_hosts::{
    ON_SINGLE_HOST, boot, boot_installed, install, shell, start_x2goserver, system,
    wait_until_ready,
};
use crate::site::BROKER;

pub(crate) struct Host<'a> {
    pub(crate) lab: &'a Lab,
    pub(crate) system: Booted<'a>,
}

impl<'a> Host<'a> {
    pub(crate) fn set_up(lab: &'a Lab, debian: u8) -> Self {
        Self::with_system(lab, &format!("desktops-{debian}"))
    }

    pub(crate) fn with_system(lab: &'a Lab, name: &str) -> Self {
        Self::configure(lab, boot_installed(lab, BROKER, name, ON_SINGLE_HOST))
    }

    pub(crate) fn with_packages(lab: &'a Lab, name: &str, packages: &str) -> Self {
        let system = boot(lab, BROKER, &system(name));
        install(&system, packages, ON_SINGLE_HOST);
        Self::configure(lab, system)
    }

    fn configure(lab: &'a Lab, system: Booted<'a>) -> Self {
        start_x2goserver(&system);
        fs::write(lab.shared().join("inside.sh"), include_str!("inside.sh")).unwrap();
        fs::write(lab.shared().join("editor.py"), include_str!("editor.py")).unwrap();
        fs::write(lab.shared().join("grab.py"), include_str!("grab.py")).unwrap();
        shell(&system, SET_UP);
        let host = Self { lab, system };
        host.restart("x2gobroker-daemon");
        host
    }

    pub(crate) fn shell(&self, script: &str) -> String {
        shell(&self.system, script)
    }

    pub(crate) fn restart(&self, unit: &str) {
        self.shell(&format!("systemctl restart {unit}"));
        wait_until_ready(&self.system, "broker1");
    }

    /// KDrive reads the options of x2goagent, too. With `MALLOC_PERTURB_`, its crash in X2Go Client, which
    /// docs/browser.md lists, would be the usual case.
    pub(crate) fn prepare_for_kdrive(&self) {
        self.shell("sed -i /MALLOC_PERTURB_/d /etc/x2go/x2goagent.options");
    }

    /// They end with the host.
    pub(crate) fn start_busy_loops(&self) {
        self.shell("for _ in 1 2; do systemd-run sh -c 'while :; do :; done'; done");
    }

    pub(super) fn prepare(&self, user: &str, environment: Environment) {
        if environment.x_server() == "x2gokdrive" {
            self.prepare_for_kdrive();
        }
        if environment == Environment::MateWithoutIcons {
            self.shell(&format!(
                "runuser -u {user} -- dbus-run-session gsettings set org.mate.background show-desktop-icons false"
            ));
        }
    }
}

impl Drop for Host<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let logs = "tail -n 25 /tmp/.x2go-*/C-*/state /tmp/.x2go-*/C-*/session.log \
                /run/user/*/x2gobroker-screen/*/proxy.log 2>&1 | cut -c -300";
            let logs = self.system.exec(&["sh", "-c", logs]);
            println!(
                "--- logs of the sessions ---\n{}---",
                logs.unwrap_or_default()
            );
        }
    }
}

/// Where each desktop has its own screen saver, D-Bus must not start the other one.
/// glibc does not overwrite the blocks in its per-thread cache. Tabs speak no TLS, and the client host has neither a
/// printer nor an sshd for shared folders.
const SET_UP: &str = r#"
    if command -v xfce4-screensaver; then rm /usr/share/dbus-1/services/org.*.ScreenSaver.service; fi
    x2gobroker-setup --browser-desktops
    echo 'export MALLOC_PERTURB_=165 GLIBC_TUNABLES=glibc.malloc.tcache_count=0' >>/etc/x2go/x2goagent.options
    printf '%s\n' '#!/bin/sh' '[ "$WORKBENCH" ] || WORKBENCH=1 exec dbus-run-session "$0"' 'xterm -T clock -e sleep infinity' |
        install /dev/stdin /usr/local/bin/workbench
    cd /etc/x2go/broker
    printf '[daemon]\nDAEMON_BIND_ADDRESS=0.0.0.0:8080\n' >defaults.conf
    while read -r name keys; do
        common="$keys host=@all print=false fstunnel=false"
        printf '%s\n' "[$name]" name=$name $common
        printf '%s\n' "[$name-lan]" name=$name-lan $common speed=4 width=1000 height=740
    done >>x2gobroker-sessionprofiles.conf <<END
MATE command=MATE
XFCE command=XFCE
xterm command=xterm rootless=false
xterm-kdrive command=xterm rootless=false kdrive=true
MATE-kdrive command=MATE kdrive=true
workbench command=/usr/local/bin/workbench
workbench-kdrive command=/usr/local/bin/workbench kdrive=true
published published=true
END
"#;
