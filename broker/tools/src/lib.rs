//! Tools for administrators and scripts: `x2gobroker-setup`, and the companion tools of x2gobroker 0.0.4.3.

mod account;
mod keygen;
mod loadchecker;
mod pubkeyauthorizer;
mod setup;
mod testagent;
mod testauth;

use clap::CommandFactory as _;

pub use keygen::keygen;
pub use loadchecker::loadchecker;
pub use pubkeyauthorizer::pubkeyauthorizer;
pub use setup::setup;
pub use testagent::testagent;
pub use testauth::testauth;

/// Returns the command lines of the tools, for their man pages.
pub fn commands() -> [clap::Command; 6] {
    [
        keygen::Keygen::command(),
        loadchecker::LoadChecker::command(),
        pubkeyauthorizer::Authorizer::command(),
        setup::Setup::command(),
        testagent::TestAgent::command(),
        testauth::TestAuth::command(),
    ]
}
