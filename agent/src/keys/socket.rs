//! Answers queries of sshd's `AuthorizedKeysCommand` for temporary keys.
//!
//! The client sends a line with a user name. The agent answers with the key lines that are valid
//! for this user now, and closes the connection. Only root, the agent's account and `HELPER_ACCOUNT`
//! are allowed.

use std::io;

use proto::Username;
use runtime::socket::LocalSocket;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;
use tokio_util::sync::CancellationToken;

use super::Keys;
use crate::host;
use crate::host::local_socket::{Limits, serve};

/// Answers queries until `stop`.
pub async fn answer_sshd(socket: LocalSocket, keys: Keys, stop: CancellationToken) {
    let own_uid = nix::unistd::geteuid().as_raw();
    let answer = |stream, uid| answer(stream, uid, own_uid, keys.clone());
    serve(socket, Limits::QUERIES, answer, stop).await;
}

async fn answer(mut stream: UnixStream, uid: u32, own_uid: u32, keys: Keys) -> io::Result<()> {
    let is_helper = async || {
        host::name_of(uid)
            .await
            .is_some_and(|name| name.as_str() == HELPER_ACCOUNT)
    };
    if uid != own_uid && uid != 0 && !is_helper().await {
        tracing::warn!(
            uid,
            "rejected a query for temporary keys from an unauthorised user"
        );
        return Ok(());
    }
    let mut name = String::new();
    let mut query = (&mut stream).take(MAX_QUERY_BYTES);
    query.read_to_string(&mut name).await?;
    let Ok(user) = Username::parse(name.trim_end_matches('\n')) else {
        return Ok(());
    };
    let lines = keys.lines_for(&user);
    let text: String = lines.iter().map(|line| format!("{line}\n")).collect();
    stream.write_all(text.as_bytes()).await?;
    stream.shutdown().await
}

/// The account as which sshd asks.
pub(crate) const HELPER_ACCOUNT: &str = "x2gobroker-keys";

/// Longer than any user name.
const MAX_QUERY_BYTES: u64 = 256;
