//! Tests that run only on request, because they need more than the other farm tests. CONTRIBUTING.md says how.

mod ansible;
mod broken_servers;
mod clocks;
mod desktops;
mod faults;
mod ipv6;
mod logins;
mod packages;
mod rolling_update;
