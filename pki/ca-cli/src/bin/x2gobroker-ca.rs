//! The command-line program for the CA of a farm; see `ca_cli`.

fn main() -> std::process::ExitCode {
    ca_cli::main()
}
