//! The xpra gateway: one address for many xpra sessions.

fn main() -> std::process::ExitCode {
    gateway::cli::gateway()
}
