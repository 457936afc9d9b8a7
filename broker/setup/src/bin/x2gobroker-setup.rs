//! Sets up the first host of a farm: see the crate `tools`.

fn main() -> std::process::ExitCode {
    setup::setup()
}
