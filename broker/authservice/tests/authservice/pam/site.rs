//! A running authservice with its own test accounts.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use broker::auth::pam::Pam;
use proto::{PamAnswer, PamQuestion, PamVerdict};
use tempfile::TempDir;

/// ID of the group x2gobroker in the tests.
pub(crate) const GROUP: u32 = 990;

/// The password of the user `odd`.
pub(crate) const ALL_BYTES: std::ops::RangeInclusive<u8> = 1..=255;

/// Length of the longest password that PAM accepts, which is that of the user `long`.
pub(crate) const LONGEST: usize = 511;

/// A running authservice. Dropping it removes its files.
pub(crate) struct PamSite {
    service: Child,
    options: Vec<String>,
    dir: TempDir,
}

/// User names, and the rest of their lines in `/etc/shadow`. `%` is the hash of `pw-USER`.
/// See shadow(5): field 3 is the last change, 5 the maximum age, 8 the expiry date.
const ACCOUNTS: &[(&str, &str)] = &[
    ("alice", "%:20000:0:99999:7:::"),
    ("locked", "!%:20000:0:99999:7:::"),
    ("closed", "%:20000:0:99999:7::10000:"),
    ("ranout", "%:10000:0:10:7:::"),
    // Must be changed at the first login.
    ("fresh", "%:0:0:99999:7:::"),
    ("empty", ":20000:0:99999:7:::"),
    ("sleepy", "%:20000:0:99999:7:::"),
    ("napping", "%:20000:0:99999:7:::"),
    ("changes", "%:20000:0:99999:7:::"),
    ("toosoon", "%:TODAY:9000:99999:7:::"),
    ("crashy", "%:20000:0:99999:7:::"),
    ("odd", "%:20000:0:99999:7:::"),
    ("long", "%:20000:0:99999:7:::"),
    // These have the IDs 0 and 998.
    ("toor", "%:20000:0:99999:7:::"),
    ("service", "%:20000:0:99999:7:::"),
];

impl PamSite {
    /// Starts the service with additional options, and waits until it accepts connections.
    pub(crate) fn start(options: &[&str]) -> Self {
        let dir = tempfile::tempdir().unwrap();
        fs::set_permissions(dir.path(), fs::Permissions::from_mode(0o755)).unwrap();
        copy_etc(dir.path());
        let etc = dir.path().join("etc");
        write_accounts(&etc);
        write_pam(dir.path(), &etc.join("pam.d"));
        let options = options.iter().map(|&option| option.to_owned()).collect();
        let service = run(dir.path(), &options, "log");
        let site = Self {
            service,
            options,
            dir,
        };
        site.wait_until_ready();
        site
    }

    pub(crate) fn socket(&self) -> PathBuf {
        self.dir.path().join("socket")
    }

    pub(crate) fn pam(&self) -> Pam {
        Pam::new(&self.socket())
    }

    /// Returns whether pam_faillock of the service `counting` has counted a wrong password.
    pub(crate) fn has_failures(&self, user: &str) -> bool {
        fs::metadata(self.dir.path().join(user)).unwrap().len() > 0
    }

    /// Returns the path of a file that the service sees below `/etc`.
    pub(crate) fn etc(&self, name: &str) -> PathBuf {
        self.dir.path().join("etc").join(name)
    }

    /// Replaces the hash of `pw-USER`.
    pub(crate) fn set_password(&self, user: &str, password: &str) {
        let old = hash(format!("pw-{user}").as_bytes());
        let shadow = fs::read_to_string(self.etc("shadow")).unwrap();
        let shadow = shadow.replace(&old, &hash(password.as_bytes()));
        fs::write(self.etc("shadow"), shadow).unwrap();
    }

    pub(crate) fn log(&self) -> String {
        fs::read_to_string(self.dir.path().join("log")).unwrap()
    }

    pub(crate) fn kill(&mut self) {
        self.service.kill().unwrap();
        self.service.wait().unwrap();
    }

    /// Sends SIGTERM, as systemd does.
    pub(crate) fn terminate(&self) {
        let mut kill = Command::new("kill");
        let sent = kill.arg(self.service.id().to_string()).status();
        assert!(sent.unwrap().success());
    }

    /// Waits until the log contains this text.
    pub(crate) fn wait_for_log(&self, text: &str) {
        self.wait(text, || self.log().contains(text));
    }

    /// Waits until the service has ended, and returns true if it succeeded.
    pub(crate) fn wait_for_end(&mut self) -> bool {
        let began = Instant::now();
        loop {
            if let Some(status) = self.service.try_wait().unwrap() {
                return status.success();
            }
            assert!(
                began.elapsed() < Duration::from_secs(30),
                "the service does not end"
            );
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    pub(crate) fn restart(&mut self) {
        self.service = run(self.dir.path(), &self.options, "log");
        self.wait_until_ready();
    }

    /// Starts a second service for the same socket, which must fail. Returns its log.
    pub(crate) fn start_second(&self) -> String {
        let mut second = run(self.dir.path(), &self.options, "second");
        assert!(!second.wait().unwrap().success());
        fs::read_to_string(self.dir.path().join("second")).unwrap()
    }

    /// Returns mode, owner and group of the socket.
    pub(crate) fn socket_mode(&self) -> String {
        let found = fs::metadata(self.socket()).unwrap();
        let owner = if found.uid() == 0 { "root" } else { "?" };
        let group = if found.gid() == GROUP {
            "x2gobroker-by-number"
        } else {
            "?"
        };
        format!("{:o} {owner} {group}", found.mode() & 0o7777)
    }

    /// Returns true if a process of the user `nobody` with these groups gets an answer.
    pub(crate) fn is_answered_as(&self, group: u32, more: &str) -> bool {
        let script = "use IO::Socket::UNIX; \
            my $s = IO::Socket::UNIX->new(Peer => $ARGV[0]) or exit 1; \
            print $s \"\\x0a\\x00\"; $s->flush; $s->shutdown(1); \
            exit(sysread($s, my $answer, 4) ? 0 : 1);";
        let groups = match more {
            "" => "--clear-groups".to_owned(),
            more => format!("--groups={more}"),
        };
        let mut command = Command::new("setpriv");
        command.args(["--reuid=65534", &format!("--regid={group}"), &groups]);
        command.args(["perl", "-e", script]).arg(self.socket());
        command.status().unwrap().success()
    }

    /// Waits until all helpers of PAM modules have ended.
    pub(crate) fn wait_for_no_sleepers(&self) {
        let mark = self.dir.path().join("slow.sh").display().to_string();
        self.wait("helpers of modules still run", || {
            let found = Command::new("pgrep").args(["-f", &mark]).output().unwrap();
            found.stdout.is_empty()
        });
    }

    /// Waits until a PAM module sleeps during a request.
    pub(crate) fn wait_for_sleeper(&self) {
        let mark = self.dir.path().join("slow.sh").display().to_string();
        self.wait("no module sleeps", || {
            let found = Command::new("pgrep").args(["-f", &mark]).output().unwrap();
            !found.stdout.is_empty()
        });
    }

    fn wait_until_ready(&self) {
        self.wait("the authservice does not answer", || {
            UnixStream::connect(self.socket()).is_ok()
        });
    }

    fn wait(&self, what: &str, mut ready: impl FnMut() -> bool) {
        let began = Instant::now();
        while !ready() {
            let log = self.log();
            assert!(
                began.elapsed() < Duration::from_secs(20),
                "{what}; log:\n{log}"
            );
            std::thread::sleep(Duration::from_millis(20));
        }
    }
}

impl Drop for PamSite {
    fn drop(&mut self) {
        let _ = self.service.kill();
        let _ = self.service.wait();
    }
}

/// Sends one request and returns the verdict.
pub(crate) fn raw(socket: &Path, user: &str, password: &[u8]) -> Option<PamVerdict> {
    let question = PamQuestion {
        user: user.to_owned(),
        password: password.to_vec().into(),
        ..PamQuestion::default()
    };
    exchange(socket, &question.to_bytes().unwrap())
}

/// Sends requests at the same time, since refusals take seconds, and checks the verdicts.
pub(crate) fn check_all(site: &PamSite, table: &[(&str, &[u8], PamVerdict)]) {
    let socket = &site.socket();
    std::thread::scope(|scope| {
        for (user, password, expected) in table {
            scope.spawn(move || {
                let found = raw(socket, user, password);
                assert_eq!(found, Some(*expected), "{user:?}\n{}", site.log());
            });
        }
    });
}

/// Sends one request and disconnects.
pub(crate) fn send_and_disconnect(socket: &Path, user: &str) {
    let question = PamQuestion {
        user: user.to_owned(),
        password: b"pw".to_vec().into(),
        ..PamQuestion::default()
    };
    let mut stream = UnixStream::connect(socket).unwrap();
    stream.write_all(&question.to_bytes().unwrap()).unwrap();
}

/// Sends a password change and returns the verdict.
pub(crate) fn change(socket: &Path, user: &str, old: &str, new: &[u8]) -> Option<PamVerdict> {
    let question = PamQuestion {
        user: user.to_owned(),
        password: old.as_bytes().to_vec().into(),
        new_password: Some(new.to_vec().into()),
        ..PamQuestion::default()
    };
    exchange(socket, &question.to_bytes().unwrap())
}

/// Sends bytes and returns the verdict; None if the connection ends without one.
pub(crate) fn exchange(socket: &Path, bytes: &[u8]) -> Option<PamVerdict> {
    let mut stream = UnixStream::connect(socket).unwrap();
    stream
        .set_read_timeout(Some(Duration::from_secs(25)))
        .unwrap();
    stream.write_all(bytes).unwrap();
    stream.shutdown(std::net::Shutdown::Write).unwrap();
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer).ok()?;
    (!answer.is_empty()).then(|| PamAnswer::read(&answer).unwrap().verdict)
}

/// Starts the program in a mount namespace where `dir/etc` is `/etc`.
fn run(dir: &Path, options: &Vec<String>, log: &str) -> Child {
    let log = File::options()
        .create(true)
        .append(true)
        .open(dir.join(log))
        .unwrap();
    let mut command = Command::new("unshare");
    command.args([
        "--mount",
        "--propagation",
        "private",
        "sh",
        "-ec",
        MOUNTS,
        "sh",
    ]);
    command
        .arg(dir)
        .arg(env!("CARGO_BIN_EXE_x2gobroker-authservice"));
    command
        .arg("--socket-file")
        .arg(dir.join("socket"))
        .args(options);
    let command = command
        .env("STATE_DIRECTORY", dir)
        .stdin(Stdio::null())
        .stdout(log.try_clone().unwrap());
    command.stderr(log).spawn().unwrap()
}

const MOUNTS: &str = r#"
    dir=$1; shift
    mount --bind "$dir/etc" /etc
    exec "$@"
"#;

/// Copies the whole directory: PAM modules change a password by replacing the file.
fn copy_etc(dir: &Path) {
    let mut copy = Command::new("cp");
    copy.args(["-a", "/etc"]).arg(dir.join("etc"));
    assert!(copy.status().unwrap().success());
}

fn write_accounts(dir: &Path) {
    let (mut passwd, mut shadow) = (String::new(), String::new());
    for (id, (name, account)) in (3000..).zip(ACCOUNTS) {
        let password = match *name {
            "odd" => ALL_BYTES.collect(),
            "long" => vec![b'x'; LONGEST],
            name => format!("pw-{name}").into_bytes(),
        };
        let account = account.replace('%', &hash(&password));
        let account = account.replace("TODAY", &today());
        let id = match *name {
            "toor" => 0,
            "service" => 998,
            _ => id,
        };
        passwd += &format!("{name}:x:{id}:{id}::/:/bin/sh\n");
        shadow += &format!("{name}:{account}\n");
    }
    let group = format!("x2gobroker:x:{GROUP}:\n");
    for (file, more) in [("passwd", passwd), ("shadow", shadow), ("group", group)] {
        let known = fs::read_to_string(Path::new("/etc").join(file)).unwrap();
        let kept = known
            .lines()
            .filter(|line| !line.starts_with("x2gobroker:"));
        let kept: String = kept.map(|line| format!("{line}\n")).collect();
        fs::write(dir.join(file), kept + &more).unwrap();
    }
    fs::set_permissions(dir.join("shadow"), fs::Permissions::from_mode(0o600)).unwrap();
}

/// Returns the days since 1970, as in shadow(5).
fn today() -> String {
    let date = Command::new("date").arg("+%s").output().unwrap();
    let seconds: u64 = String::from_utf8(date.stdout)
        .unwrap()
        .trim()
        .parse()
        .unwrap();
    (seconds / 86_400).to_string()
}

/// Hashes a password, with few rounds to save time.
fn hash(password: &[u8]) -> String {
    let script = "local $/; binmode STDIN; print crypt(<STDIN>, '$6$rounds=1000$authtest$')";
    let mut perl = Command::new("perl");
    let perl = perl
        .args(["-e", script])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped());
    let mut perl = perl.spawn().unwrap();
    perl.stdin.take().unwrap().write_all(password).unwrap();
    let output = perl.wait_with_output().unwrap();
    assert!(output.status.success());
    String::from_utf8(output.stdout).unwrap()
}

/// Writes PAM services: the packaged one, one with a module that hangs or crashes for some
/// users, and one that asks for a password and a code.
fn write_pam(dir: &Path, services: &Path) {
    let packaged = concat!(env!("CARGO_MANIFEST_DIR"), "/../../deploy/pam.d/x2gobroker");
    fs::copy(packaged, services.join("x2gobroker")).unwrap();
    let script = dir.join("slow.sh");
    let text = "#!/bin/sh\ncase $PAM_USER in\nsleepy) sleep 60;;\nnapping) sleep 2;;\ncrashy) kill -ABRT $PPID;;\nesac\n";
    fs::write(&script, text).unwrap();
    fs::set_permissions(&script, fs::Permissions::from_mode(0o755)).unwrap();
    let slow = format!(
        "auth optional pam_exec.so quiet {}\n@include common-auth\n@include common-account\n",
        script.display()
    );
    fs::write(services.join("slow"), slow).unwrap();
    let counting = format!(
        "auth requisite pam_faillock.so preauth dir={0}\nauth sufficient pam_unix.so nodelay\n\
         auth requisite pam_faillock.so authfail dir={0}\nauth requisite pam_deny.so\n\
         account required pam_faillock.so dir={0}\n\
         account optional pam_exec.so quiet {1}\n@include common-account\n\
         account required pam_succeed_if.so quiet rhost != 192.0.2.1\n",
        dir.display(),
        script.display()
    );
    fs::write(services.join("counting"), counting).unwrap();
    // pam_userdb asks for the code.
    let codes = services.with_file_name("codes.db");
    let script = "use DB_File; tie my %codes, 'DB_File', $ARGV[0], O_RDWR|O_CREAT, 0600, $DB_HASH \
        or die $!; $codes{alice} = '123456'; untie %codes";
    let made = Command::new("perl")
        .args(["-e", script])
        .arg(codes)
        .status();
    assert!(made.unwrap().success());
    let twice = "auth required pam_unix.so\n\
        auth required pam_userdb.so db=/etc/codes crypt=none\n\
        account required pam_permit.so\n";
    fs::write(services.join("twice"), twice).unwrap();
}
