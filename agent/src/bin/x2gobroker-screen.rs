//! `x2gobroker-screen`, which shows an X2Go session to a browser, see `agent::screen`.

fn main() -> std::process::ExitCode {
    agent::screen::main()
}
