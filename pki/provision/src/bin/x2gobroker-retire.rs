//! Takes a host out of its farm; see `provision::retire`.

fn main() -> std::process::ExitCode {
    provision::retire::main()
}
