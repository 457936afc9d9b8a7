//! How a broker reaches the sshd of a server. Clients may take another way, for example through a router.

use std::fmt;
use std::net::IpAddr;

use super::names::{ServerAddress, address_for_client};
use crate::profiles::{DEFAULT_SSH_PORT, ProfileHost};

/// An address to which a broker connects. It is never sent to clients.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Route {
    /// A host name or an address.
    pub host: String,
    pub port: u16,
}

/// The routes to one sshd, in the order in which they are tried. There is at least one.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Routes {
    first: Route,
    others: Vec<Route>,
}

impl Routes {
    /// Returns the routes to a host of a profile: its name, and then its address for clients. A port in brackets may be
    /// one that a router forwards, so the name is also tried with `sshport`.
    pub fn by_name(host: &ProfileHost, sshport: u16) -> Self {
        let for_clients = address_for_client(host, sshport);
        if host.keys().1.is_none() {
            return Route::like_clients(for_clients).into();
        }
        let sshport = Some(sshport).filter(|port| *port != 0);
        let ports = [sshport.unwrap_or(DEFAULT_SSH_PORT)];
        Self::direct_first(&host.name, for_clients.port, &ports, for_clients)
    }

    /// Returns the routes to a server with an agent. `ports` are those of its sshd; empty if they are unknown.
    pub(crate) fn by_agent(agent: IpAddr, ports: &[u16], for_clients: ServerAddress) -> Self {
        let (first, others) = match ports.first() {
            None => (for_clients.port, [DEFAULT_SSH_PORT].as_slice()),
            Some(_) if ports.contains(&for_clients.port) => (for_clients.port, [].as_slice()),
            Some(port) => (*port, [].as_slice()),
        };
        Self::direct_first(&agent.to_string(), first, others, for_clients)
    }

    fn direct_first(host: &str, port: u16, other_ports: &[u16], last: ServerAddress) -> Self {
        let direct = |port| Route {
            host: host.to_owned(),
            port,
        };
        let mut routes = Self::from(direct(port));
        let others = other_ports.iter().copied().map(direct);
        for route in others.chain([Route::like_clients(last)]) {
            if routes.iter().all(|known| *known != route) {
                routes.others.push(route);
            }
        }
        routes
    }

    pub fn first(&self) -> &Route {
        &self.first
    }

    pub fn iter(&self) -> impl Iterator<Item = &Route> + Clone {
        std::iter::once(&self.first).chain(&self.others)
    }

    /// Returns a route by its position. The first one follows the last.
    pub(crate) fn at(&self, position: usize) -> &Route {
        let position = position % (1 + self.others.len());
        self.iter().nth(position).unwrap_or(&self.first)
    }
}

impl Route {
    /// Returns the route that clients take.
    pub(crate) fn like_clients(ServerAddress { host, port }: ServerAddress) -> Self {
        Self { host, port }
    }
}

impl From<Route> for Routes {
    fn from(first: Route) -> Self {
        Self {
            first,
            others: Vec::new(),
        }
    }
}

impl fmt::Display for Route {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.host, self.port)
    }
}

#[cfg(test)]
mod tests {
    use super::Routes;
    use crate::farm::names::address_for_client;
    use crate::profiles::ProfileHost;

    fn shown(routes: &Routes) -> String {
        Vec::from_iter(routes.iter().map(ToString::to_string)).join(" ")
    }

    #[test]
    fn name_is_tried_before_the_address_for_clients() {
        for (host, sshport, expected) in [
            ("s1", 22, "s1:22"),
            ("s1:2222", 22, "s1:2222"),
            ("s1 (s1)", 22, "s1:22"),
            ("s1 (192.0.2.1)", 0, "s1:22 192.0.2.1:22"),
            ("s1 (192.0.2.1:2201)", 23, "s1:2201 s1:23 192.0.2.1:2201"),
            ("s1 (fd77::1)", 22, "s1:22"),
        ] {
            let routes = Routes::by_name(&ProfileHost::parse(host).unwrap(), sshport);
            assert_eq!(shown(&routes), expected, "{host}");
        }
    }

    #[test]
    fn port_of_sshd_is_used_instead_of_a_forwarded_one() {
        let host = ProfileHost::parse("s1 (192.0.2.1:2201)").unwrap();
        for (ports, expected) in [
            (&[23][..], "10.0.0.1:23 192.0.2.1:2201"),
            (&[22, 2201], "10.0.0.1:2201 192.0.2.1:2201"),
            (&[], "10.0.0.1:2201 10.0.0.1:22 192.0.2.1:2201"),
        ] {
            let for_clients = address_for_client(&host, 22);
            let routes = Routes::by_agent([10, 0, 0, 1].into(), ports, for_clients);
            assert_eq!(shown(&routes), expected, "{ports:?}");
        }
    }
}
