//! A companion tool: see the crate `tools`.

fn main() -> std::process::ExitCode {
    tools::pubkeyauthorizer()
}
