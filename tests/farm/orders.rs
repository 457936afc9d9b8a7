//! Gives each order while the server can't answer in time, and compares what is claimed with what then happens.

use std::thread;

use tests::lab::{HostName, ListedSession, SERVICE};
use tests::wait::{Progress, wait_until};

use crate::mesh::{OPERATOR, operate_farm, program};
use crate::site::{BROKER, LabSite, Setup};

#[test]
#[ignore = "needs root and X2Go software; all"]
fn claims_are_true_while_the_agent_is_stopped() {
    compare(
        "pkill -STOP -x x2gobroker-agen",
        "pkill -CONT -x x2gobroker-agen",
    );
}

#[test]
#[ignore = "needs root and X2Go software; all"]
fn claims_are_true_while_x2goserver_is_slow() {
    compare("touch /run/slow", "rm /run/slow");
}

#[derive(Clone, Copy, Debug)]
enum Interface {
    OperatorPage,
    UserPage,
    CommandLine,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Order {
    Message,
    Drain,
    Undrain,
    Suspend,
    Terminate,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Claim {
    Done,
    Refused,
    Unconfirmed,
}

/// An interface, with the session that gets its orders.
struct Caller {
    interface: Interface,
    user: &'static str,
    session: ListedSession,
}

fn compare(fault: &str, repair: &str) {
    let site = LabSite::up(Setup {
        servers: 1,
        settings: &[
            ("operators", "group", "x2gobroker-operators"),
            ("http", "user-page", "yes"),
        ],
        ..Setup::default()
    });
    site.script(SERVER, PREPARE_DELAY);
    let mut desktops = Vec::new();
    let callers = [
        (Interface::OperatorPage, "alice"),
        (Interface::UserPage, "bob"),
        (Interface::CommandLine, "carol"),
    ]
    .map(|(interface, user)| {
        let (desktop, session) = site.start_session(BROKER, user, "Farm");
        desktops.push(desktop);
        Caller {
            interface,
            user,
            session,
        }
    });
    site.script(BROKER, &curl("user=alice&password=pw-alice", "7469/login"));
    site.script(
        BROKER,
        &curl("user=bob&password=pw-bob", "8080/sessions/login"),
    );
    let mut n_unconfirmed = 0;
    for orders in [
        &[Order::Message, Order::Drain, Order::Suspend][..],
        &[Order::Undrain, Order::Terminate],
    ] {
        let trials = callers.iter().flat_map(|caller| {
            let trial = move |order: &Order| Some((caller, *order, caller.command(*order)?));
            orders.iter().filter_map(trial)
        });
        if orders.contains(&Order::Undrain) {
            operate_farm(&site.lab, &["drain", "s1"]);
        }
        site.script(SERVER, fault);
        let answers = thread::scope(|threads| {
            let lab = &site.lab;
            let running = Vec::from_iter(trials.map(|(caller, order, command)| {
                threads.spawn(move || {
                    let answer = lab.exec(BROKER, "root", &["sh", "-c", &command]);
                    (caller, order, answer.unwrap())
                })
            }));
            Vec::from_iter(running.into_iter().map(|thread| thread.join().unwrap()))
        });
        site.script(SERVER, repair);
        wait_until_settled(&site);
        for (caller, order, answer) in answers {
            let claim = Claim::of(&answer);
            let effect = caller.has_effect(&site, order);
            println!(
                "{:?} {order:?}: {claim:?}, effect {effect}",
                caller.interface
            );
            let is_true = match claim {
                Claim::Done => effect,
                Claim::Refused => !effect,
                Claim::Unconfirmed => true,
            };
            assert!(is_true, "{answer}");
            n_unconfirmed += usize::from(claim == Claim::Unconfirmed);
        }
    }
    assert_ne!(n_unconfirmed, 0, "the fault has delayed no order");
}

impl Caller {
    /// Returns a script that prints the answer, and then a status of HTTP. None if the interface lacks this order.
    fn command(&self, order: Order) -> Option<String> {
        let id = &self.session.id;
        let of_session = format!("7469/server/s1/session/{id}");
        let of_user = |action| {
            curl(
                &format!("action={action}&server=s1&session={id}"),
                "8080/sessions/order",
            )
        };
        let ctl = |arguments: &str| {
            let ctl = program("x2gobrokerctl");
            format!(
                "runuser -u {SERVICE} -- {ctl} --identity {OPERATOR} --replica broker1:7465 {arguments} 2>&1 && echo 200 || echo 500"
            )
        };
        Some(match (self.interface, order) {
            (Interface::OperatorPage, Order::Message) => {
                curl("act=message&text=Hello", &of_session)
            }
            (Interface::OperatorPage, Order::Drain) => {
                curl("reason=&hours=&then=accept", "7469/server/s1/drain")
            }
            (Interface::OperatorPage, Order::Undrain) => curl("", "7469/server/s1/undrain"),
            (Interface::OperatorPage, Order::Suspend) => curl("act=suspend", &of_session),
            (Interface::OperatorPage, Order::Terminate) => curl("", &of_session),
            (Interface::UserPage, Order::Suspend) => of_user("suspend"),
            (Interface::UserPage, Order::Terminate) => of_user("end"),
            (Interface::UserPage, _) => return None,
            (Interface::CommandLine, Order::Message) => {
                ctl(&format!("message Hello --user {}", self.user))
            }
            (Interface::CommandLine, Order::Drain) => ctl("drain s1"),
            (Interface::CommandLine, Order::Undrain) => ctl("undrain s1"),
            (Interface::CommandLine, Order::Suspend) => ctl(&format!("suspend {id}")),
            (Interface::CommandLine, Order::Terminate) => ctl(&format!("terminate {id}")),
        })
    }

    fn has_effect(&self, site: &LabSite, order: Order) -> bool {
        let sessions = site.lab.sessions(SERVER, self.user).unwrap();
        let is_drained = operate_farm(&site.lab, &["status", "s1"]).contains("draining");
        match order {
            Order::Message => {
                let user = self.user;
                let read = format!(
                    "curl -sSL -c /run/reader -H 'Sec-Fetch-Site: same-origin' -d 'user={user}&password=pw-{user}' \
                     127.0.0.1:8080/sessions/login"
                );
                site.script(BROKER, &read).contains("Hello")
            }
            Order::Drain => is_drained,
            Order::Undrain => !is_drained,
            Order::Suspend => sessions.iter().all(|session| session.state == "S"),
            Order::Terminate => sessions.is_empty(),
        }
    }
}

impl Claim {
    fn of(answer: &str) -> Self {
        let status = answer.split_whitespace().last().unwrap();
        if answer.contains("not confirmed") {
            Self::Unconfirmed
        } else if status.starts_with(['2', '3']) {
            Self::Done
        } else {
            Self::Refused
        }
    }
}

/// `target` is a port with a path.
fn curl(form: &str, target: &str) -> String {
    let jar = format!("/run/cookies-{}", target.split('/').next().unwrap());
    let keep = if target.ends_with("login") {
        "-c"
    } else {
        "-b"
    };
    format!(
        "curl -sS {keep} {jar} -H 'Sec-Fetch-Site: same-origin' -d '{form}' -w ' %{{http_code}}' 127.0.0.1:{target}"
    )
}

/// Waits until the agent answers, and no order is being carried out.
fn wait_until_settled(site: &LabSite) {
    wait_until(|| {
        let status = operate_farm(&site.lab, &["status"]);
        let running = site.script(SERVER, "pgrep -af 'x2go(suspend|terminate)-session' || :");
        let is_settled = running.is_empty() && status.contains("sees 1 of 1");
        Progress::when(is_settled, || status + &running)
    });
}

const SERVER: HostName = HostName::server(1);
const PREPARE_DELAY: &str = "sed -i '1a while [ -e /run/slow ]; do sleep 1; done' /usr/bin/x2gosuspend-session /usr/bin/x2goterminate-session";
