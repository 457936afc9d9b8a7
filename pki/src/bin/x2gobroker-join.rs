//! Makes a host a member of a farm; see `pki::provision::join`.

fn main() -> std::process::ExitCode {
    pki::provision::join::main()
}
