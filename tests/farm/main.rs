//! End-to-end tests of whole farms: real programs on hosts that are network namespaces.
//!
//! They need root and the Debian packages in `systems/packages.txt`, which `cargo xtask test --farm` provides.

/// Defaults for session profiles that start a terminal, followed by the given profiles. Without other
/// defaults, clients log in with the broker password.
macro_rules! terminal_profiles {
    ($profiles:literal) => {
        terminal_profiles!("usebrokerpass=true\n", $profiles)
    };
    ($defaults:literal, $profiles:literal) => {
        concat!(
            "[DEFAULT]\n",
            "command=TERMINAL\n",
            "user=BROKER_USER\n",
            "rootless=true\n",
            "sound=false\n",
            "print=false\n",
            "fstunnel=false\n",
            $defaults,
            "\n",
            $profiles
        )
    };
}

mod access;
mod accounts;
mod addresses;
mod all_servers;
mod applications;
mod authids;
mod autologin;
mod before_release;
mod benches;
mod broken_links;
mod browser_desktop;
mod client_events;
mod companion_tools;
mod fail2ban;
mod faults;
mod firewall;
mod forged_sessions;
mod forgotten_sessions;
mod gates;
mod greeter;
mod handover;
mod help_desk;
mod https_client;
mod idle_sessions;
mod keys_and_tokens;
mod lab;
mod legacy;
mod legacy_daemon;
mod legacy_postgres;
mod local_agent;
mod lone_replica;
mod manual;
mod mixed_farm;
mod no_secrets;
mod notices;
mod one_name;
mod operator_commands;
mod operator_page;
mod orders;
mod own_desktop;
mod packaged_hosts;
mod problems;
mod pyhoca;
mod readme;
mod ready;
mod renamed_server;
mod replicas_restarted;
mod repository;
mod requests;
mod research;
mod rules;
mod same_desktop;
mod screen_locks;
mod second_broker;
mod second_factor;
mod separate_accounts;
mod server_lost;
mod session_kinds;
mod shadow;
mod shared_database;
mod sign_on;
mod ssh_broker;
mod sshd_penalties;
mod sshd_settings;
mod start_queue;
mod swapped;
mod tasks;
mod units;
mod user_page;
mod values;
mod verdicts;
mod versions;
mod watchdog;
mod week;
mod x2goclient;
mod x2goserver_starts;
mod xpra;
mod xpra_6;
mod xpra_clients;
mod xpra_lab;
mod xpra_logins;
mod xpra_one_host;
mod xpra_starts;
mod xpra_users;

use tests::farm::{mesh, site};
