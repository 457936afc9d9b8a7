//! The companion tools of x2gobroker 0.0.4.3, such as `x2gobroker-keygen`.

mod account;
mod keygen;
mod loadchecker;
mod pubkeyauthorizer;
mod testagent;
mod testauth;

use clap::CommandFactory as _;

pub use keygen::keygen;
pub use loadchecker::loadchecker;
pub use pubkeyauthorizer::pubkeyauthorizer;
pub use testagent::testagent;
pub use testauth::testauth;

/// Returns the command lines of the tools, for their man pages.
pub fn commands() -> [clap::Command; 5] {
    [
        keygen::Keygen::command(),
        loadchecker::LoadChecker::command(),
        pubkeyauthorizer::Authorizer::command(),
        testagent::TestAgent::command(),
        testauth::TestAuth::command(),
    ]
}
