//! `x2gobroker-oidc`: the only program that talks to the OpenID provider, and that sees its tokens.
//!
//! The authservice starts it for each callback, under an account without rights. It reads an `OidcRequest` from
//! standard input, writes a `SignOnAnswer` to standard output, and stores nothing.

mod claims;
mod client;
mod provider;
mod token;

use std::io::{self, IsTerminal as _, Read as _, Write as _};
use std::process::ExitCode;

use anyhow::{Context as _, Result, ensure};
use logins::sign_on::SignOnSettings;
use proto::Stored as _;
use proto::v1::OidcRequest;
use runtime::files::MAX_FILE_BYTES;
use runtime::process;

use provider::Provider;

fn main() -> ExitCode {
    process::finish(
        "x2gobroker-oidc",
        process::block_on(run()).map(|()| String::new()),
    )
}

async fn run() -> Result<()> {
    ensure!(
        std::env::args_os().len() == 1 && !io::stdin().is_terminal(),
        "this is an internal program of x2gobroker-authservice; see: x2gobrokerctl sign-on --help"
    );
    // The processes for other users have the same account.
    nix::sys::prctl::set_dumpable(false)?;
    let mut input = Vec::new();
    io::stdin()
        .take(2 * MAX_FILE_BYTES as u64)
        .read_to_end(&mut input)?;
    let request = OidcRequest::from_bytes(&input).context("the request can't be decoded")?;
    let settings =
        SignOnSettings::parse(&request.settings)?.context("the request has no settings")?;
    let answer = async {
        let provider = Provider::discover(&settings).await?;
        match &request.callback {
            Some(callback) => provider.identify(callback).await,
            None => provider.check().await,
        }
    };
    let (Ok(answer) | Err(answer)) = Box::pin(answer).await;
    let mut output = io::stdout().lock();
    output.write_all(&answer.to_bytes())?;
    Ok(output.flush()?)
}
