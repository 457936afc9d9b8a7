//! Requests to brokers from the hosts of a lab, with response times.

use std::fs::File;
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::os::fd::AsFd as _;
use std::panic::resume_unwind;
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use rustix::thread::move_into_link_name_space;

use super::{HostName, Lab, password};
use crate::http::{HttpClient, HttpResponse, encode_form};
use crate::plain::PlainAnswer;
use crate::wait::now;

/// A client on a host of the lab. Each request uses its own connection, so several threads can share
/// this value.
#[derive(Clone, Debug)]
pub struct Caller {
    /// A process in the network of the host.
    pub(super) pid: u32,
}

/// The result of a request.
#[derive(Clone, Debug)]
pub struct Call {
    /// The time from the start of the connection to the end of the answer.
    pub took: Duration,
    /// The answer, or the error.
    pub answer: Result<PlainAnswer, String>,
}

impl Caller {
    /// Requests the session profiles of `user` (`listsessions`).
    pub fn list(&self, broker: HostName, user: &str) -> Call {
        let fields = [
            ("task", "listsessions"),
            ("user", user),
            ("password", &password(user)),
        ];
        self.post(broker, &fields)
    }

    /// Requests a server for a session of `user` in `profile` (`selectsession`).
    pub fn select(&self, broker: HostName, user: &str, profile: &str) -> Call {
        let fields = [
            ("task", "selectsession"),
            ("sid", profile),
            ("user", user),
            ("login", user),
            ("password", &password(user)),
        ];
        self.post(broker, &fields)
    }

    /// Posts a form to `/plain/`.
    pub fn post(&self, broker: HostName, fields: &[(&str, &str)]) -> Call {
        let form = encode_form(fields);
        // In a thread of its own, which ends in the network of the host.
        thread::scope(|scope| {
            let call = scope.spawn(|| self.send(broker, &form));
            call.join().unwrap_or_else(|panic| resume_unwind(panic))
        })
    }

    /// Opens a TCP connection to the loopback address of this host.
    pub fn connect_locally(&self, port: u16) -> anyhow::Result<TcpStream> {
        let connect = || {
            self.enter_network()?;
            Ok(TcpStream::connect((Ipv4Addr::LOCALHOST, port))?)
        };
        thread::scope(|scope| {
            scope
                .spawn(connect)
                .join()
                .unwrap_or_else(|panic| resume_unwind(panic))
        })
    }

    fn send(&self, broker: HostName, form: &str) -> Call {
        let entered = self.enter_network();
        let begun = now();
        let response = entered.and_then(|()| post(broker, form));
        Call {
            took: begun.elapsed(),
            answer: match response {
                Ok(response) => Ok(PlainAnswer::parse(&response)),
                Err(error) => Err(format!("{error:#}")),
            },
        }
    }

    /// Moves this thread into the network of the host.
    fn enter_network(&self) -> anyhow::Result<()> {
        let network = File::open(format!("/proc/{}/ns/net", self.pid));
        let network = network.context("opening the network of the host")?;
        move_into_link_name_space(network.as_fd(), None).context("entering the network")
    }
}

fn post(broker: HostName, form: &str) -> anyhow::Result<HttpResponse> {
    let address = SocketAddr::from((Lab::address(broker), 8080));
    HttpClient::new(address).post("/plain/", form)
}

impl Call {
    /// Returns the X2Go server in the answer.
    pub fn server(&self) -> anyhow::Result<&str> {
        let answer = match &self.answer {
            Ok(answer) => answer,
            Err(error) => bail!("no answer after {:?}: {error}", self.took),
        };
        let server = answer
            .server
            .as_ref()
            .filter(|_| answer.granted && answer.status == 200);
        let (server, port) = server.with_context(|| format!("not granted: {answer:?}"))?;
        ensure!(*port == 22, "the server has no port: {answer:?}");
        Ok(server)
    }
}
