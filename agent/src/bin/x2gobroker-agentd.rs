//! The agent of the X2Go session broker, see `agent::cli::agentd`.

fn main() -> std::process::ExitCode {
    agent::cli::agentd::main()
}
