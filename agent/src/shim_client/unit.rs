//! Runs the setuid program in separate systemd units.
//!
//! What runs for a user must not use up the limits of the agent's unit, and needs privileges that
//! the agent's unit does not have. So the agent connects to `x2gobroker-task.socket`, and systemd
//! starts `x2gobroker-agentd --run-task` in a new unit for each connection. The process in the new unit runs the
//! setuid program, and answers with the program's result.
//!
//! The request:
//!
//! - the operands, each followed by a zero byte
//! - optionally, a descriptor for the program's standard input, passed along with the first byte
//!
//! The answer:
//!
//! - the wait status (`i32`, big-endian)
//! - the length of the standard output (`u32`, big-endian)
//! - the standard output
//! - the standard error, up to the end of the stream
//!
//! If the program can't be started, the answer is only the negated `errno`, in place of the wait status.

use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::process::ExitStatusExt as _;
use std::path::Path;
use std::process::ExitStatus;

use runtime::socket::{receive, send};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;

use super::child::{MAX_ERROR_BYTES, MAX_OUTPUT_BYTES, RunOutput, end_of_child, start_child};

/// Starts a unit that runs the program with `operands`.
pub(super) async fn request(
    socket: &Path,
    operands: &[String],
    input: Option<OwnedFd>,
) -> io::Result<UnixStream> {
    let mut stream = UnixStream::connect(socket).await.map_err(|error| {
        let text = format!("can't connect to {}: {error}", socket.display());
        io::Error::new(error.kind(), text)
    })?;
    let mut request = operands.join("\0");
    request.push('\0');
    let input = input.as_ref().map(AsFd::as_fd);
    send(&mut stream, request.as_bytes(), input).await?;
    Ok(stream)
}

/// Reads the answer of a unit.
pub(super) async fn read_answer(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<RunOutput> {
    let status = stream.read_i32().await?;
    if status < 0 {
        return Err(io::Error::from_raw_os_error(status.saturating_neg()));
    }
    let n_bytes = u64::from(stream.read_u32().await?);
    if n_bytes > MAX_OUTPUT_BYTES {
        // Like an answer that ends early: the effect of the run is unknown.
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    let mut out = Vec::new();
    let mut err = Vec::new();
    stream.take(n_bytes).read_to_end(&mut out).await?;
    if (out.len() as u64) < n_bytes {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    stream.take(MAX_ERROR_BYTES).read_to_end(&mut err).await?;
    Ok(RunOutput {
        status: ExitStatus::from_raw(status),
        out,
        err,
    })
}

/// Runs `program` for the request on a connection, and writes the answer to the connection.
pub async fn run_task(
    program: &Path,
    connection: impl Into<std::os::unix::net::UnixStream>,
) -> io::Result<()> {
    let connection = connection.into();
    connection.set_nonblocking(true)?;
    let mut connection = UnixStream::from_std(connection)?;
    let (request, input) = receive(&mut connection, MAX_REQUEST).await?;
    let operands: Vec<String> = std::str::from_utf8(&request)
        .map_err(io::Error::other)?
        .strip_suffix('\0')
        .ok_or(io::ErrorKind::InvalidData)?
        .split('\0')
        .map(str::to_owned)
        .collect();
    let mut child = match start_child(program, &operands, input) {
        Ok(child) => child,
        Err(error) => {
            let number = error.raw_os_error().unwrap_or_default();
            return connection.write_i32(-number).await;
        }
    };
    let ended = end_of_child(&mut child).await?;
    let n_bytes = u32::try_from(ended.out.len()).unwrap_or(u32::MAX);
    connection.write_i32(ended.status.into_raw()).await?;
    connection.write_u32(n_bytes).await?;
    connection.write_all(&ended.out).await?;
    connection.write_all(&ended.err).await?;
    // The agent reads up to the end of the stream. Closing our descriptor would not end the stream: systemd keeps a
    // copy while the unit runs, and the unit of an xpra session outlives this process.
    connection.shutdown().await
}

/// More than a user name, a task and the longest line of a key file.
const MAX_REQUEST: usize = 64 * 1024;

#[cfg(test)]
mod tests {
    use std::io::ErrorKind::UnexpectedEof;

    use super::read_answer;

    #[tokio::test]
    async fn answer_that_ends_within_the_output_is_an_error() {
        for (sent, expected) in [
            ("OK\nabc", Ok(6)),
            ("OK\nabcwarning", Ok(6)),
            ("OK\nab", Err(UnexpectedEof)),
            ("", Err(UnexpectedEof)),
        ] {
            // Status 0, and six bytes of standard output.
            let mut answer: Vec<u8> = vec![0, 0, 0, 0, 0, 0, 0, 6];
            answer.extend_from_slice(sent.as_bytes());
            let n_bytes = read_answer(&mut answer.as_slice())
                .await
                .map(|output| output.out.len())
                .map_err(|error| error.kind());
            assert_eq!(n_bytes, expected, "{sent:?}");
        }
    }
}
