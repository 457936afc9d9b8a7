//! xpra sessions and clients in a lab, and what a screen shows of them.

use std::time::Duration;

use tests::config::{BrokerConfig, Setting};
use tests::lab::{CLIENT_HOST, HostName, Lab, WebCa, password};
use tests::process::{Process, run};
use tests::wait::{Progress, wait_for, wait_until};

/// A session with one terminal. What is typed there is kept in a file.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Session<'a> {
    pub(crate) host: HostName,
    pub(crate) user: &'a str,
    pub(crate) display: u32,
    /// The background of the terminal, as RRGGBB.
    pub(crate) colour: &'a str,
    /// Its place on the screen.
    pub(crate) place: &'a str,
}

/// A virtual screen on the client host.
#[derive(Debug)]
pub(crate) struct Screen<'a> {
    lab: &'a Lab,
    _server: Process,
}

impl Session<'_> {
    /// Starts the session; [`ready`] waits for it.
    pub(crate) fn start(&self, lab: &Lab, options: &[&str]) -> Process {
        let Self {
            host,
            user,
            display,
            ..
        } = self;
        let keys = format!(
            "{REDRAW} & while read -r line; do echo \"$line\" >>{}; done",
            self.keys()
        );
        let script = format!("/home/{user}/read-{display}");
        lab.write(*host, user, &script, &keys).unwrap();
        let window = self.window(&format!("sh {script}"));
        let display = format!(":{display}");
        let argv = ["xpra", "start", &display, &window, XVFB, "--daemon=no"];
        let argv = [&argv[..], &QUIET, options].concat();
        let mut command = lab.command(*host, user, &argv).unwrap();
        command.env("XDG_RUNTIME_DIR", format!("/home/{user}"));
        let name = format!("session{display}");
        lab.start_command(*host, &name, &mut command).unwrap()
    }

    /// Returns the option that starts the terminal with this command.
    pub(crate) fn window(&self, command: &str) -> String {
        let Self { colour, place, .. } = self;
        format!("--start=xterm -geometry 40x10{place} -bg #{colour} -e {command}")
    }

    /// Like [`Self::window`], for a terminal that takes no input.
    pub(crate) fn idle_window(&self) -> String {
        self.window(REDRAW)
    }

    fn keys(&self) -> String {
        format!("/home/{}/keys-{}", self.user, self.display)
    }
}

/// Waits until a session accepts clients.
pub(crate) fn ready(session: &mut Process) {
    session.wait_for_log(&["xpra is ready"]).unwrap();
}

impl<'a> Screen<'a> {
    pub(crate) fn start(lab: &'a Lab) -> Self {
        let server = ["Xvfb", SCREEN, "-screen", "0", "1024x768x24", "-noreset"];
        Self {
            lab,
            _server: lab.start(CLIENT_HOST, USER, "screen", &server).unwrap(),
        }
    }

    /// Starts a program on this screen.
    pub(crate) fn start_program(&self, name: &str, argv: &[&str]) -> Process {
        let mut command = self.lab.command(CLIENT_HOST, USER, argv).unwrap();
        command.env("DISPLAY", SCREEN);
        let started = self.lab.start_command(CLIENT_HOST, name, &mut command);
        started.unwrap()
    }

    /// Starts an xpra client that uses the password file of `user`. `operands` are a subcommand and
    /// its operands.
    pub(crate) fn xpra(&self, user: &str, operands: &[&str]) -> Process {
        let file = format!("/home/{USER}/password-of-{user}");
        let lab = self.lab;
        lab.write(CLIENT_HOST, USER, &file, &password(user))
            .unwrap();
        let file = format!("--password-file={file}");
        let options = [&file, "--ssl-server-verify-mode=none"];
        self.client(
            &format!("client-of-{user}"),
            &[operands, &options[..]].concat(),
        )
    }

    /// Starts an xpra client with these arguments.
    pub(crate) fn client(&self, name: &str, arguments: &[&str]) -> Process {
        let uses_tls = arguments
            .iter()
            .any(|argument| argument.starts_with("ssl://"));
        let wrapper = ["sh", "-c", CONNECT_AGAIN, "connect"];
        let wrapper = if uses_tls { wrapper.as_slice() } else { &[] };
        self.start_program(name, &[wrapper, &["xpra"], arguments, &QUIET].concat())
    }

    /// Opens the page of the gateway on `broker1` in Chromium, and logs in.
    pub(crate) fn browse(&self, user: &str) -> Process {
        // Chromium ignores the option unless it is ASCII.
        let encode =
            |text: &str| String::from_iter(text.bytes().map(|byte| format!("%{byte:02x}")));
        let page = format!(
            "--app=https://broker1:14500/index.html?username={}&password={}&{PAGE}",
            encode(user),
            encode(&password(user))
        );
        self.start_program("browser", &[&BROWSER[..], &[&page]].concat())
    }

    /// Waits until the screen shows the terminal of this session.
    pub(crate) fn wait_for_pixels(&self, session: Session<'_>) {
        wait_until(|| Progress::retry(self.find(session)));
    }

    /// Types in the terminal of this session, until the text arrives there.
    pub(crate) fn type_in(&self, session: Session<'_>) {
        wait_until(|| {
            let keys = self.find(session).and_then(|place| {
                let script = format!(
                    "xdotool mousemove {} click 1 type --delay 20 hello; xdotool key Return",
                    place.trim_end()
                );
                let argv = ["sh", "-c", &script];
                let mut keys = self.lab.command(CLIENT_HOST, USER, &argv)?;
                run(keys.env("DISPLAY", SCREEN))
            });
            let read = ["grep", "-m1", "hello", &session.keys()];
            let read = keys.and_then(|_| self.lab.exec(session.host, session.user, &read));
            Progress::retry(read.map(drop))
        });
    }

    /// Sends a file of 20 MB to a session, with the dialog of a client with the option [`UPLOAD_KEY`].
    pub(crate) fn upload(&self, session: Session<'_>) {
        let create = format!("head -c 20M /dev/urandom >{FILE}");
        let create = ["sh", "-c", &create];
        self.lab.exec(CLIENT_HOST, USER, &create).unwrap();
        let read = |host, user| self.lab.exec(host, user, &["sha256sum", FILE]);
        let sent = read(CLIENT_HOST, USER).unwrap();
        wait_until(|| {
            let choose = ["sh", "-c", CHOOSE_FILE, "choose", FILE];
            let mut typing = self.lab.command(CLIENT_HOST, USER, &choose).unwrap();
            // Fails if the client did not get the key.
            let _ = run(typing.env("DISPLAY", SCREEN));
            Progress::retry(wait_for(UPLOAD_TIMEOUT, || {
                let received = read(session.host, session.user).unwrap_or_default();
                Progress::when(received == sent, || format!("received: {received:?}"))
            }))
        });
    }

    /// Returns where the screen shows the terminal of this session. In browsers, that is not its own
    /// place.
    fn find(&self, session: Session<'_>) -> anyhow::Result<String> {
        let python = ["/usr/bin/python3", "-c", FIND_TERMINAL];
        let argv = [&python[..], &[SCREEN, session.colour]].concat();
        self.lab.exec(CLIENT_HOST, USER, &argv)
    }
}

/// Starts the gateway on a broker host. It listens on port 14500, with a certificate.
pub(crate) fn start_gateway(
    lab: &Lab,
    host: HostName,
    user: &str,
    settings: &[Setting<'_>],
) -> Process {
    let issued = WebCa::new("web").unwrap().issue("broker1").unwrap();
    for (name, text) in [
        ("gateway.crt", &issued.certificate),
        ("gateway.key", &issued.key),
    ] {
        let path = format!("{FOLDER}/{name}");
        lab.write(host, user, &path, text).unwrap();
    }
    configure_gateway(lab, host, user, settings);
    let mut command = lab.command(host, user, &GATEWAY).unwrap();
    command.env("NO_COLOR", "1");
    let mut gateway = lab.start_command(host, "gateway", &mut command).unwrap();
    gateway.wait_for_log(&["xpra clients"]).unwrap();
    gateway
}

/// Writes the configuration of the gateway, which may be running.
pub(crate) fn configure_gateway(lab: &Lab, host: HostName, user: &str, settings: &[Setting<'_>]) {
    let config = BrokerConfig::default()
        .set("gateway", "certificate", format!("{FOLDER}/gateway.crt"))
        .set("gateway", "key", format!("{FOLDER}/gateway.key"))
        .set("gateway", "operator-socket", format!("{FOLDER}/operators"))
        .with(settings);
    let path = format!("{FOLDER}/gateway.conf");
    lab.write(host, user, &path, &config.to_string()).unwrap();
}

/// Sends a request to the running gateway, and returns the answer.
pub(crate) fn ask_gateway(lab: &Lab, host: HostName, user: &str, request: &[&str]) -> String {
    let argv = [&GATEWAY[..], request].concat();
    lab.exec(host, user, &argv).unwrap()
}

/// xpra's client reads and writes one OpenSSL connection in two threads without a lock, and so loses a new connection now
/// and then. It is started again only if it has got no answer at all.
const CONNECT_AGAIN: &str = r#"
for _ in 1 2 3; do
    before=$(wc -l </proc/$$/fd/1)
    setpriv --pdeathsig KILL "$@" && exit
    status=$?
    log=$(tail -n +$((before + 1)) /proc/$$/fd/1)
    echo "$log" | grep -qE 'failed to receive anything|connection timed out|timeout: did not receive|\[SSL' || break
    ! echo "$log" | grep -qE 'Attached to|server failure|server requested disconnect' || break
    echo "the connection is tried again"
done
exit $status"#;
/// On a busy machine, xpra can miss the first drawing of a new window. On an idle one, xpra 6 can miss its first
/// size, and shows a single character.
const REDRAW: &str = "sh -c 'while sleep 1; do clear; printenv WINDOWID | xargs -I ID xdotool windowsize ID 244 134; done'";
/// The command line of the gateway.
const GATEWAY: [&str; 3] = [
    "/opt/under-test/x2gobroker-gateway",
    "--config-file",
    "/etc/x2go/broker/gateway.conf",
];
const FOLDER: &str = "/etc/x2go/broker";
/// The user on the client host.
const USER: &str = "alice";
/// The uploaded file.
const FILE: &str = "/home/alice/large-file";
/// A slash opens the field for a path, which does not get the characters of the next moment. If the moment is too
/// long, the dialog needs another try.
const CHOOSE_FILE: &str = r#"
xdotool search --name 'File to upload' || xdotool key F9
timeout 10 xdotool search --sync --name 'File to upload' windowfocus --sync key ctrl+a \
    type --delay 40 "/////////////////////////$1"
xdotool key Return"#;
/// After this time, another try.
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(20);
/// Lets a client open its dialog for uploads when this key is pressed.
pub(crate) const UPLOAD_KEY: &str = "--key-shortcut=F9:show_file_upload";
const SCREEN: &str = ":31";
const FIND_TERMINAL: &str = "\
import subprocess, sys
from PIL import ImageGrab
screen, colour = sys.argv[1], bytes.fromhex(sys.argv[2])
image = ImageGrab.grab(xdisplay=screen).convert('RGB')
n_pixels = sum(n for n, found in image.getcolors(1 << 24) if bytes(found) == colour)
if n_pixels < 10_000:
    windows = subprocess.getoutput(f'xwininfo -display {screen} -root -children')
    sys.exit(f'{n_pixels} pixels have the colour {colour.hex()} of the terminal; the windows are:{windows}')
corner = image.tobytes().index(colour * 60) // 3
print(corner % image.width + 30, corner // image.width + 30)";
/// Without sound, a menu and the clipboard.
const PAGE: &str = "sound=0&floating_menu=0&clipboard=0";
const BROWSER: [&str; 11] = [
    "chromium",
    "--no-sandbox",
    "--test-type",
    "--no-first-run",
    "--disable-gpu",
    "--disable-dev-shm-usage",
    "--ignore-certificate-errors",
    "--disable-background-networking",
    // The page also reads the clipboard. A prompt that asks for permission would get the typed text.
    "--deny-permission-prompts",
    "--window-position=0,0",
    "--window-size=1000,750",
];
const XVFB: &str = "--xvfb=Xvfb +extension Composite -screen 0 1024x768x24 -nolisten tcp -noreset \
                    -auth $XAUTHORITY";
/// The same for sessions that the gateway starts.
pub(crate) const SERVER_CONFIG: &str = "\
xvfb = Xvfb +extension Composite -screen 0 1024x768x24 -nolisten tcp -noreset -auth $XAUTHORITY
mdns = no
pulseaudio = no
notifications = no
printing = no
webcam = no
";
/// Without parts of xpra that a lab does not have.
pub(crate) const QUIET: [&str; 10] = [
    "--opengl=no",
    "--mdns=no",
    "--webcam=no",
    "--pulseaudio=no",
    "--notifications=no",
    "--printing=no",
    "--speaker=off",
    "--microphone=off",
    "--systemd-run=no",
    "--open-files=no",
];
