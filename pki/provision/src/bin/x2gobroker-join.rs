//! Makes a host a member of a farm; see `provision::join`.

fn main() -> std::process::ExitCode {
    provision::join::main()
}
