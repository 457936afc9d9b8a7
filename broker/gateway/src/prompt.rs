//! Asks the user of a client for a password.

use std::time::Duration;

use tokio::time::timeout;

use crate::hello::Hello;
use crate::refusal::Refusal;
use crate::stream::{BoxedStream, ReceiveError, receive_hello, send};

/// Sends a challenge to a client, and receives the hello with the answer.
pub(crate) async fn ask_user(client: &mut BoxedStream, challenge: &[u8]) -> Result<Hello, Refusal> {
    send(client, challenge)
        .await
        .map_err(ReceiveError::Closed)?;
    let hello = timeout(PASSWORD_TIMEOUT, receive_hello(client))
        .await
        .map_err(|_elapsed| Refusal::TimedOut)??;
    Ok(hello)
}

/// Returns a new salt. It is text, because clients of different versions read other bytes differently.
pub(crate) fn random_salt() -> Result<Vec<u8>, Refusal> {
    let random = runtime::random_bytes::<32>().or(Err(Refusal::Unavailable))?;
    Ok(runtime::hex(&random).into_bytes())
}

/// Time for a user to type the password.
const PASSWORD_TIMEOUT: Duration = Duration::from_secs(120);
