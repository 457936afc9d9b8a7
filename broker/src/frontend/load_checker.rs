//! The load checker protocol of x2gobroker 0.0.4.3: load factors of X2Go servers.
//!
//! A request is `BACKEND CR PROFILE CR HOST LF`. With a host, the answer is its load factor
//! without a line feed, or an error word. Without a host, it is a line `HOST:FACTOR` for each
//! host of the profile. A larger factor means a less loaded server. The figures come from the
//! farm view, so the broker queries no server.

use std::io;
use std::path::Path;
use std::time::Duration;

use proto::{Load, Readiness};
use runtime::socket::BindError;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio_util::sync::CancellationToken;
use tracing::debug;

use crate::farm::view::FarmView;
use crate::farm::view::feed::FeedHandle;
use crate::live_config::{Settings, SettingsWatch};
use crate::net::socket::{Socket, Stream};
use crate::profiles::{ProfileHost, SessionProfile};

/// Opens the socket, for the group of this process. Returns the task that answers requests until
/// `stop` is cancelled.
pub(crate) fn serve_load_checks(
    path: &Path,
    settings: SettingsWatch,
    feed: FeedHandle,
    stop: CancellationToken,
) -> Result<impl Future<Output = ()> + Send + 'static + use<>, BindError> {
    let socket = Socket::bind_unix(path, SOCKET_MODE)?;
    socket.announce("load checks");
    let serve = move |stream| {
        let settings = settings.clone();
        let feed = feed.clone();
        async move {
            if let Err(error) = answer_requests(stream, &settings, &feed).await {
                debug!(error = %error, "a connection for load checks ended");
            }
        }
    };
    Ok(socket.serve(MAX_CONNECTIONS, stop, serve))
}

/// Answers requests until the client closes the connection, or sends none for some time.
async fn answer_requests(
    stream: Stream,
    settings: &SettingsWatch,
    feed: &FeedHandle,
) -> io::Result<()> {
    let mut stream = BufReader::new(stream);
    loop {
        let mut line = Vec::new();
        let mut limited = (&mut stream).take(MAX_LINE_BYTES);
        match tokio::time::timeout(IDLE_TIMEOUT, limited.read_until(b'\n', &mut line)).await {
            Ok(Ok(0)) | Err(_) => return Ok(()),
            Ok(Ok(_n_read)) => {}
            Ok(Err(error)) => return Err(error),
        }
        let request = fields(&line).ok_or(io::ErrorKind::InvalidData)?;
        let answer = answer(request, &settings.borrow().clone(), &feed.view());
        tokio::time::timeout(IDLE_TIMEOUT, stream.write_all(answer.as_bytes())).await??;
    }
}

/// Returns backend, profile and host of a request.
fn fields(line: &[u8]) -> Option<[&str; 3]> {
    let text = std::str::from_utf8(line).ok()?.strip_suffix('\n')?;
    let fields: Vec<&str> = text.split('\r').map(str::trim).collect();
    fields.try_into().ok()
}

fn answer([backend, profile, host]: [&str; 3], settings: &Settings, view: &FarmView) -> String {
    let profile = settings
        .backend(backend)
        .and_then(|backend| backend.profiles.get(profile));
    if !host.is_empty() {
        return match profile.and_then(|profile| host_of(profile, host)) {
            Some(host) => factor_of(host, view),
            None => UNAVAILABLE.to_owned(),
        };
    }
    let Some(profile) = profile.filter(|profile| !profile.hosts.is_empty()) else {
        // golden/loadchecker: the answer for an unknown profile is an empty line.
        return "\n".to_owned();
    };
    profile
        .hosts
        .iter()
        .map(|host| format!("{}:{}\n", host.name, factor_of(host, view)))
        .collect()
}

fn host_of<'p>(profile: &'p SessionProfile, name: &str) -> Option<&'p ProfileHost> {
    profile
        .hosts
        .iter()
        .find(|host| host.name.eq_ignore_ascii_case(name) || host.target() == name)
}

/// Returns the load factor of a host, or why there is none.
fn factor_of(host: &ProfileHost, view: &FarmView) -> String {
    let Some(node) = view.hosts().resolve(host).and_then(|node| view.node(node)) else {
        return UNAVAILABLE.to_owned();
    };
    if !node.reachability.is_responsive() {
        return "HOST-UNREACHABLE".to_owned();
    }
    match &node.state.load {
        // Clients of the load checker know only factors, so a draining server must have none.
        Some(load) if node.state.readiness == Readiness::Ready => factor(load).to_string(),
        _ => UNAVAILABLE.to_owned(),
    }
}

/// Computes the factor as in x2gobroker-loadchecker(8): free memory in GB * CPUs * MHz /
/// (load average + 0.01). Uses integers: memory in MB, and the load in hundredths.
#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "the cast of a float to an integer saturates"
)]
fn factor(load: &Load) -> u64 {
    let available = load.memory_total_mb.saturating_sub(load.memory_used_mb);
    let speed = u128::from(load.cores) * u128::from(load.mhz);
    let mean = f64::midpoint(load.load1, load.load5).max(0.0);
    let hundredths = u128::from((mean * 100.0).round() as u64) + 1;
    let factor = u128::from(available) * speed * 100 / (1000 * hundredths);
    u64::try_from(factor).unwrap_or(u64::MAX)
}

/// The answer for a host that is unknown, or accepts no sessions.
const UNAVAILABLE: &str = "LOAD-UNAVAILABLE";

/// Access for the owner and the group of the broker.
const SOCKET_MODE: u32 = 0o660;

/// Maximum number of connections. Clients are brokers and scripts on this host.
pub const MAX_CONNECTIONS: usize = 64;

/// Maximum length of a request, as in x2gobroker 0.0.4.3.
const MAX_LINE_BYTES: u64 = 1024;

/// Timeout for reads and writes on a connection.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use proto::Load;

    use super::{factor, fields};

    #[test]
    fn request_has_three_fields_and_a_line_feed() {
        // Recorded in golden/loadchecker.
        let cases: &[(&[u8], Option<[&str; 3]>)] = &[
            (b"inifile\rfarm\rs1\n", Some(["inifile", "farm", "s1"])),
            (b"inifile\rfarm\r\n", Some(["inifile", "farm", ""])),
            (b"inifile\rfarm\rs1", None),
            (b"inifile\rfarm\n", None),
            (b"inifile\rfarm\rs1\rx\n", None),
            (b"\xff\r\r\n", None),
            (b"\n", None),
        ];
        for (line, expected) in cases {
            assert_eq!(fields(line), *expected, "{line:?}");
        }
    }

    #[test]
    fn factor_matches_x2gobroker_0_0_4_3() {
        // Figures of golden/agent-cli/checkload: a mean load of 7.03, 17020 MB, 2 processors of
        // 2446 MHz; 17.020 * 2 * 2446 * 100 / 704.
        let load = Load {
            cores: 2,
            mhz: 2446,
            memory_total_mb: 20_000,
            memory_used_mb: 2_980,
            predicted: None,
            load1: 7.03,
            load5: 7.03,
            pressure_cpu: None,
            pressure_memory: None,
            busy: None,
        };
        assert_eq!(factor(&load), 11_826);
        let idle = Load {
            load1: 0.0,
            load5: 0.0,
            ..load
        };
        assert_eq!(factor(&idle), 8_326_184);
        let overcommitted = Load {
            memory_used_mb: 30_000,
            ..load
        };
        assert_eq!(factor(&overcommitted), 0);
    }
}
