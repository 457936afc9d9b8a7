//! The operator's tool.

fn main() -> std::process::ExitCode {
    ctl::ctl()
}
