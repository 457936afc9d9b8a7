//! Moves the sessions of a server from PostgreSQL to SQLite, see `agent::cli::move_sessions`.

fn main() -> std::process::ExitCode {
    agent::cli::move_sessions::main()
}
