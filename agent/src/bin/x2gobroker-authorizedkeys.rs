//! `AuthorizedKeysCommand` for sshd, see `agent::cli::authorized_keys`.

fn main() -> std::process::ExitCode {
    agent::cli::authorized_keys::main()
}
