//! Robustness tests: real programs on loopback get invalid input, one file per kind of input.
//!
//! Each test checks the answer or log line, and that other clients can log in meanwhile and
//! afterwards. Tested elsewhere: malformed gossip, foreign and expired certificates (`pki`,
//! `agent/gossip`), invalid rows and locks of a session database (`agent`).

mod audit;
mod background;
mod brokers;
mod calendar;
mod choices;
mod compromised_server;
mod flood;
mod frozen;
mod full_disk;
mod gateway;
mod gateway_users;
mod host_changes;
mod invalid_requests;
mod joining;
mod large_bodies;
mod login_keys;
mod memory;
mod operator_page;
mod operators;
mod own_desktop;
mod placement;
mod profiles;
mod proxies;
mod raw;
mod refused_start;
mod reloads;
mod secrets;
mod session_database;
mod session_limits;
mod shared_desktops;
mod sign_on;
mod signals;
mod silent_gossip;
mod size_limits;
mod slow_clients;
mod slow_networks;
mod small_farm;
mod ssh_front_end;
mod tools;
mod user_page;
mod xpra_sessions;
