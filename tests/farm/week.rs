//! A desktop's week: real MATE and XFCE are locked, left and resumed, and must keep their programs. So must
//! sessions without a desktop, and those of KDrive.
//!
//! The host has our packages with their defaults, and x2goserver's own cleaner. x2goagent runs with glibc's
//! `MALLOC_PERTURB_`, so that it crashes when it uses freed memory.

mod client;
mod crashes;
mod desktop;
pub(crate) mod host;
pub(crate) mod plan;

use tests::lab::{CLIENT_HOST, Lab};
use tests::wait::now;

use crate::packaged_hosts::up;
use client::Client;
use desktop::{Desktop, EDITOR};
use host::Host;
use plan::{ClientKind, Environment, Screen, Step};

#[test]
#[ignore = "needs root and X2Go software"]
fn locked_desktop_survives_resumes_and_crashes_are_reported() {
    let lab = up(1, 0);
    let host = Host::set_up(&lab, 13);
    let steps = [
        Step::Cover(Screen::Locked),
        Step::Suspend,
        Step::StartAnimation,
        Step::RestartAgent,
        Step::Resume(ClientKind::Browser([1100, 700])),
        Step::ResizeDuringGrab([1000, 650]),
        Step::Resize([1200, 760]),
        Step::Resume(ClientKind::X2goLan),
        Step::Work,
        Step::Resume(ClientKind::Browser([900, 640])),
        Step::Work,
    ];
    live(
        &host,
        "alice",
        Environment::MateWithoutIcons,
        ClientKind::Browser([800, 600]),
        &steps,
    );
    crashes::assert_reported(&host, "bob");
}

/// Starts a desktop, takes it through these steps, and ends it.
pub(crate) fn live(
    host: &Host<'_>,
    user: &str,
    environment: Environment,
    first: ClientKind,
    steps: &[Step],
) {
    live_with_maintenance(host, user, environment, first, steps, &mut |_| {});
}

/// Like [`live`]. Calls `maintain` with the session's ID for each [`Step::Maintenance`].
pub(crate) fn live_with_maintenance(
    host: &Host<'_>,
    user: &str,
    environment: Environment,
    first: ClientKind,
    steps: &[Step],
    maintain: &mut dyn FnMut(&str),
) {
    let begun = now();
    host.prepare(user, environment);
    let connect = |kind| {
        // A browser resumes only the sessions of the profile that it opens.
        let is_lan = matches!(
            (kind, first),
            (ClientKind::X2goLan, _) | (ClientKind::Browser(_), ClientKind::X2goLan)
        );
        let profile = environment.profile().to_owned() + if is_lan { "-lan" } else { "" };
        Client::connect(host.lab, user, &profile, kind, environment)
    };
    let mut client = Some(connect(first));
    let mut desktop = Desktop::furnish(host, user, environment);
    for &step in [Step::Work].iter().chain(steps) {
        println!("{:.0?} {environment:?}: {step:?}", begun.elapsed());
        match step {
            Step::Work => desktop.work(client.as_ref().unwrap()),
            Step::Cover(Screen::Menu) => {
                client.as_ref().unwrap().click(EDITOR, 3);
                desktop.wait_for_screen(Screen::Menu);
            }
            Step::Cover(_) if environment.is_rootless() => {}
            Step::Cover(screen) => desktop.start_saver(screen),
            Step::Resize(size) | Step::ResizeDuringGrab(size) => {
                if step == Step::ResizeDuringGrab(size) {
                    desktop.grab_server();
                }
                client.as_ref().unwrap().resize(size);
                desktop.wait_for_size(size);
            }
            Step::StartAnimation => desktop.start_animation(),
            Step::Suspend => {
                desktop.suspend();
                client = None;
            }
            Step::DropConnection => {
                // The connection of X2Go Client only falls silent, which x2goagent needs two minutes to notice.
                let was_in_browser = matches!(client.take(), Some(Client::Browser(_)));
                if was_in_browser {
                    desktop.wait_for_state("SUSPENDED");
                }
            }
            Step::RestartAgent => host.restart("x2gobroker-agentd"),
            Step::RestartBroker => host.restart("x2gobroker-daemon"),
            Step::Maintenance => maintain(&desktop.session),
            Step::Resume(kind) => {
                client = Some(connect(kind));
                desktop.wait_for_state("RUNNING");
                end_lost_clients(host.lab);
                if let ClientKind::Browser(size) = kind {
                    desktop.wait_for_size(size);
                }
            }
        }
        desktop.assert_intact();
    }
    desktop.end();
}

/// What is left of a killed X2Go Client keeps its tunnel's port open. Later clients probe that port, and once its backlog
/// is full, they take it for free, and fail to bind it.
pub(crate) fn end_lost_clients(lab: &Lab) {
    let script = "pkill -KILL --parent 1 -x 'x2goclient|nxproxy' || true";
    lab.exec(CLIENT_HOST, "root", &["sh", "-c", script])
        .unwrap();
}
