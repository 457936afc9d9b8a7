//! Second factors at brokers and at sshd, with real PAM modules. With X2GOBROKER_PICTURES=FOLDER, the tests save pictures.

pub(crate) mod at_broker;
pub(crate) mod at_sshd;
mod crowd;
mod defaults;
mod outside;

use std::cell::Cell;

use tests::lab::{HostName, Lab};
use tests::process::Process;

use crate::site::{BROKER, LabSite};

/// Returns the block of docs/second-factors.md that contains this text.
fn from_manual(text: &str) -> &'static str {
    let manual = include_str!("../../docs/second-factors.md");
    let mut blocks = manual.split("```").skip(1).step_by(2);
    blocks.find(|block| block.contains(text)).unwrap()
}

/// Follows the manual. The network of the site is that of the broker itself.
pub(crate) fn ask_for_codes(site: &LabSite, broker: HostName) {
    let inside = Lab::address(broker).to_string();
    let service = from_manual("pam_succeed_if").replace("10.20.*", &inside);
    let service = service.replace("/srv/codes", &enrol(site));
    site.lab
        .write(broker, "root", "/etc/pam.d/x2gobroker", &service)
        .unwrap();
}

/// Gives alice and carol a secret. Returns the folder, which all hosts share.
fn enrol(site: &LabSite) -> String {
    let folder = format!("{}/codes", Lab::SHARED);
    let secret = format!(r#"{SEED}\n" TOTP_AUTH\n" DISALLOW_REUSE\n" WINDOW_SIZE 21\n"#);
    let script =
        format!("umask 77; mkdir -p {folder}; cd {folder}; printf '{secret}' | tee alice >carol");
    site.script(BROKER, &script);
    folder
}

/// The app on a phone. It can look some minutes ahead, so that each code is new.
#[derive(Default)]
struct Phone {
    last_period: Cell<u64>,
}

impl Phone {
    fn code(&self, site: &LabSite) -> String {
        let next = (self.last_period.get() + 1).to_string();
        let argv = ["/usr/bin/python3", "-c", TOTP, SEED, &next];
        let output = site.lab.exec(BROKER, "root", &argv).unwrap();
        let (period, code) = output.trim().split_once(' ').unwrap();
        self.last_period.set(period.parse().unwrap());
        code.to_owned()
    }
}

/// Starts the service that pam_duo of this host asks.
pub(crate) fn start_duo(lab: &Lab, host: HostName, push_seconds: u32) -> Process {
    lab.exec(host, "root", &["sh", "-ec", SET_UP_DUO]).unwrap();
    let (script, delay) = (
        include_str!("second_factor/duo.py"),
        push_seconds.to_string(),
    );
    let argv = [
        "/usr/bin/python3",
        "-c",
        script,
        "/etc/security/duo.pem",
        &delay,
    ];
    let mut service = lab.start(host, "root", "duo", &argv).unwrap();
    service.wait_for_log(&["the service is ready"]).unwrap();
    service
}

fn ask_duo(site: &LabSite, broker: HostName) {
    let service = "@include common-auth\nauth required pam_duo.so\n@include common-account\n";
    site.lab
        .write(broker, "root", "/etc/pam.d/x2gobroker", service)
        .unwrap();
}

/// Twice the deadline of a password.
const PUSH_SECONDS: u32 = 40;
const SEED: &str = "JBSWY3DPEHPK3PXP";
/// Prints the period and its code, see RFC 6238.
const TOTP: &str = "
import base64, hmac, sys, time
period = max(int(time.time()) // 30, int(sys.argv[2]))
digest = hmac.digest(base64.b32decode(sys.argv[1]), period.to_bytes(8, 'big'), 'sha1')
number = int.from_bytes(digest[digest[-1] & 15:][:4], 'big') & 0x7fffffff
print(period, f'{number % 1000000:06}')";

/// With this `failmode`, the default of Debian, the module lets users in if it fails.
const SET_UP_DUO: &str = r"
    cd /etc/security
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=localhost \
        -addext subjectAltName=DNS:localhost -keyout duo.key -out duo.crt 2>/dev/null
    cat duo.crt duo.key >duo.pem
    printf '[duo]\nikey=a\nskey=b\nhost=localhost:4443\ncafile=/etc/security/duo.crt\nfailmode=safe\n' >pam_duo.conf
    chmod 600 pam_duo.conf";
