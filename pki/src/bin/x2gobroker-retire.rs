//! Takes a host out of its farm; see `pki::provision::retire`.

fn main() -> std::process::ExitCode {
    pki::provision::retire::main()
}
