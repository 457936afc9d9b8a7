//! Reads the texts in x2goclient's windows through the accessibility interface AT-SPI.
//!
//! Qt publishes the text of each widget for screen readers on a message bus, so a test can read
//! exactly what the user sees.

use anyhow::Context as _;

use crate::lab::screen::Screen;
use crate::process::Process;
use crate::wait::{Progress, TIMEOUT, wait_for};

/// The message bus of a virtual screen.
#[derive(Debug)]
pub(super) struct Bus {
    address: String,
    _daemon: Process,
}

impl Bus {
    /// Starts the bus. Programs on the screen need the variables of [`Self::environment`].
    pub(super) fn start(screen: &Screen<'_>) -> anyhow::Result<Self> {
        let address = format!("unix:path={}/bus", screen.home());
        let listen = format!("--address={address}");
        let argv = [
            "dbus-daemon",
            "--session",
            "--nofork",
            "--nopidfile",
            &listen,
        ];
        // This bus also starts the accessibility bus, whose socket is in the home folder.
        let daemon = screen.start_program("bus", screen.command(&argv)?)?;
        let bus = Self {
            address,
            _daemon: daemon,
        };
        wait_for(TIMEOUT, || {
            Progress::retry(call(screen, &bus.address, BUS, "ListNames", &[]).map(drop))
        })?;
        Ok(bus)
    }

    /// Returns the environment variables that make a Qt program publish its texts.
    pub(super) fn environment(&self) -> [(&str, &str); 2] {
        [
            ("DBUS_SESSION_BUS_ADDRESS", &self.address),
            ("QT_LINUX_ACCESSIBILITY_ALWAYS_ON", "1"),
        ]
    }

    /// Returns all texts in x2goclient's windows: labels, buttons and fields.
    pub(super) fn texts(&self, screen: &Screen<'_>) -> anyhow::Result<Vec<String>> {
        let service = ("org.a11y.Bus", "/org/a11y/bus", "org.a11y.Bus");
        let accessibility_bus = call(screen, &self.address, service, "GetAddress", &[])?;
        let accessibility_bus = accessibility_bus.trim();
        let names = call(screen, accessibility_bus, BUS, "ListNames", &[])?;
        let mut clients = names
            .split_whitespace()
            .filter(|name| name.starts_with(':'));
        let is_client = |name: &&str| {
            let shown = text_of(screen, accessibility_bus, name, ROOT);
            shown.is_ok_and(|shown| shown == "x2goclient")
        };
        let client = clients
            .find(is_client)
            .context("x2goclient is not on the accessibility bus")?;
        let mut texts = Vec::new();
        let mut pending = vec![(ROOT.to_owned(), 0)];
        while let Some((path, depth)) = pending.pop() {
            let text = text_of(screen, accessibility_bus, client, &path)?;
            // The program and its window also have names, but their children must still be visited.
            if depth > 1 && !text.is_empty() {
                texts.push(text);
                continue;
            }
            let widget = (client, path.as_str(), ACCESSIBLE);
            let children = call(screen, accessibility_bus, widget, "GetChildren", &[])?;
            let children = children.split_whitespace();
            let paths = children.filter(|word| word.starts_with("/org/a11y/atspi/accessible/"));
            pending.extend(paths.map(|path| (path.to_owned(), depth + 1)));
        }
        Ok(texts)
    }
}

/// Returns the text of a widget.
fn text_of(screen: &Screen<'_>, bus: &str, client: &str, path: &str) -> anyhow::Result<String> {
    let widget = (client, path, "org.freedesktop.DBus.Properties");
    let property = [format!("string:{ACCESSIBLE}"), "string:Name".to_owned()];
    let answer = call(screen, bus, widget, "Get", &property)?;
    // dbus-send(1) prints the type before the value and does not escape the value.
    let text = answer.strip_prefix("   variant       ");
    let text = text.with_context(|| format!("no text in {answer:?}"))?;
    Ok(text.to_owned())
}

/// Calls a D-Bus method of (name, object, interface) and returns the reply as text.
fn call(
    screen: &Screen<'_>,
    bus: &str,
    (name, object, interface): (&str, &str, &str),
    method: &str,
    arguments: &[String],
) -> anyhow::Result<String> {
    let (bus, to) = (format!("--bus={bus}"), format!("--dest={name}"));
    let method = format!("{interface}.{method}");
    let start = [
        "dbus-send",
        &bus,
        "--print-reply=literal",
        &to,
        object,
        &method,
    ];
    let arguments = arguments.iter().map(String::as_str);
    let argv: Vec<&str> = start.into_iter().chain(arguments).collect();
    screen.run(&argv)
}

/// The service that every bus has.
const BUS: (&str, &str, &str) = (
    "org.freedesktop.DBus",
    "/org/freedesktop/DBus",
    "org.freedesktop.DBus",
);
const ROOT: &str = "/org/a11y/atspi/accessible/root";
const ACCESSIBLE: &str = "org.a11y.atspi.Accessible";
