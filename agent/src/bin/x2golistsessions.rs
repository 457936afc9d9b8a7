//! `x2golistsessions` with the sessions of the whole farm, see `agent::cli::list_sessions`.

fn main() -> std::process::ExitCode {
    agent::cli::list_sessions::main()
}
