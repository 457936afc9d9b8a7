//! The xpra gateway, compared with xpra's own proxy server: time to connect, memory and CPU time.
//!
//! `cargo bench -p tests --bench xpra_gateway`. Session and clients are simulated with recorded
//! packets, so that only the programs in between are measured. The proxy server needs the Debian
//! package xpra and root; without them, only the gateway is measured.

use std::fs::{self, Permissions};
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt as _;
use std::process::ExitCode;
use std::thread;
use std::time::Duration;

use anyhow::Context as _;
use gateway::challenge::answer;
use gateway::hello::{Changes, Hello};
use gateway::packet::{HEADER_BYTES, Header, parts};
use proto::Secret;
use tests::bench::performance_targets::{PerformanceTargets, headline, machine, mb, ms, note};
use tests::binaries::binary;
use tests::config::BrokerConfig;
use tests::process::{Process, command};
use tests::wait::{Progress, TIMEOUT, now, wait_until};

/// Logs in as foo with the password bar.
const HELLO: &[u8] = include_bytes!("../../broker/gateway/tests/data/xpra/3-hello1-attach.bin");
const SECOND_HELLO: &[u8] =
    include_bytes!("../../broker/gateway/tests/data/xpra/3-hello2-attach.bin");
const SESSION_HELLO: &[u8] =
    include_bytes!("../../broker/gateway/tests/data/xpra/3-server-hello.bin");
const PICTURE: &[u8] = include_bytes!("../../broker/gateway/tests/data/xpra/3-draw.bin");
const N_CLIENTS: u32 = 20;
/// Bytes that one client receives.
const COPIED: u64 = 500_000_000;
/// Size of a picture in bytes.
const CHUNK: u32 = 64 * 1024;

/// What one program needs.
struct Figures {
    connected: Duration,
    kib_per_client: u64,
    cpu_per_gb: Duration,
}

fn main() -> anyhow::Result<ExitCode> {
    headline(format!(
        "xpra gateway and xpra's proxy server; {}",
        machine()
    ));
    let folder = tempfile::tempdir()?;
    let session = start_session()?;
    let users = folder.path().join("users");
    fs::write(
        &users,
        format!("foo|bar|daemon|daemon|tcp://{session}/||\n"),
    )?;

    let config = folder.path().join("gateway.conf");
    let [port, proxy_port] = [free_port()?, free_port()?];
    let operators = folder.path().join("operators");
    let settings = BrokerConfig::default()
        .set("gateway", "listen", port)
        .set("gateway", "login", "users")
        .set("gateway", "users", users.display())
        .set("gateway", "status", "off")
        .set("gateway", "operator-socket", operators.display());
    fs::write(&config, settings.to_string())?;
    let mut gateway = command(binary("x2gobroker-gateway")?);
    gateway.arg("--config-file").arg(&config);
    let gateway = Process::start("gateway", &mut gateway, &folder.path().join("gateway.log"))?;
    let own = measure("gateway", &gateway, port)?;

    let mut proxy = command("xpra");
    proxy.args([
        "proxy",
        ":14599",
        "--daemon=no",
        "--mdns=no",
        "--systemd-run=no",
    ]);
    // Its process for a client runs as the user in the file, and ends if it can't create a socket.
    let sockets = tempfile::tempdir()?;
    fs::set_permissions(&sockets, Permissions::from_mode(0o1777))?;
    for option in ["--socket-dir", "--socket-dirs"] {
        proxy.arg(format!("{option}={}", sockets.path().display()));
    }
    proxy.arg(format!("--bind-tcp={proxy_port}"));
    proxy.arg(format!("--tcp-auth=multifile,filename={}", users.display()));
    match Process::start("proxy server", &mut proxy, &folder.path().join("proxy.log")) {
        Ok(proxy) => {
            let peer = measure("xpra's proxy server", &proxy, proxy_port)?;
            note(format!(
                "the proxy server needs {:.0} times as long to connect, {} times the memory, and {:.1} times the CPU time",
                peer.connected.div_duration_f64(own.connected),
                peer.kib_per_client / own.kib_per_client.max(1),
                peer.cpu_per_gb.div_duration_f64(own.cpu_per_gb),
            ));
        }
        Err(error) => note(format!("no figures of xpra's proxy server: {error:#}")),
    }

    let mut targets = PerformanceTargets::new("the xpra gateway");
    targets.at_most("connected", own.connected, Duration::from_millis(10));
    targets.at_most_mb("10 clients", own.kib_per_client * 10, 3);
    // Twice the usual time. Nine tenths of it belong to the kernel, and runs on a virtual machine vary by half.
    targets.at_most("CPU time for 1 GB", own.cpu_per_gb, Duration::from_secs(2));
    Ok(targets.finish())
}

/// Connects clients through a program, and copies bytes to the first of them.
fn measure(name: &str, program: &Process, port: SocketAddr) -> anyhow::Result<Figures> {
    let mut first = wait_until(|| Progress::retry(attach(port)));
    let (kib, _) = usage(program.pid());
    let mut times = Vec::new();
    let mut clients = Vec::new();
    for _ in 0..N_CLIENTS {
        let began = now();
        clients.push(attach(port)?);
        times.push(began.elapsed());
    }
    times.sort_unstable();
    let (kib_with_clients, cpu) = usage(program.pid());
    first.write_all(&plain_packet(ASK_FOR_PICTURES)?)?;
    let mut buffer = vec![0; 1 << 20];
    let mut n_left = COPIED;
    while n_left > 0 {
        let n_read = first.read(&mut buffer)?;
        anyhow::ensure!(n_read > 0, "{name} has closed the connection");
        n_left = n_left.saturating_sub(n_read as u64);
    }
    let (_, cpu_after) = usage(program.pid());
    let figures = Figures {
        connected: times[times.len() / 2],
        kib_per_client: kib_with_clients.saturating_sub(kib) / u64::from(N_CLIENTS),
        cpu_per_gb: (cpu_after.saturating_sub(cpu)).mul_f64(1e9 / COPIED as f64),
    };
    note(format!(
        "{name}: connected after {}, {} for each client, {} of CPU time for 1 GB",
        ms(figures.connected),
        mb(figures.kib_per_client),
        ms(figures.cpu_per_gb)
    ));
    Ok(figures)
}

/// Logs a client in, and returns after the hello of the session.
fn attach(port: SocketAddr) -> anyhow::Result<TcpStream> {
    let mut stream = TcpStream::connect(port)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.write_all(HELLO)?;
    let challenge = read_packet(&mut stream)?;
    let (header, content) = unpacked(&challenge)?;
    let salt = [b'5'; 64];
    let password = Secret::new("bar".to_owned());
    let answer = answer(&parts(header.encoding()?, &content)?, &password, &salt);
    let answer = answer.context("this is not a challenge")?;
    let (header, content) = unpacked(SECOND_HELLO)?;
    let hello = Hello::parse(header.encoding()?, &content)?;
    stream.write_all(&hello.forwarded(&Changes {
        answer: Some(answer),
        ..Changes::default()
    }))?;
    let hello = read_packet(&mut stream)?;
    anyhow::ensure!(
        hello.len() > 1000,
        "refused: {}",
        String::from_utf8_lossy(&hello)
    );
    Ok(stream)
}

fn unpacked(packet: &[u8]) -> anyhow::Result<(Header, Vec<u8>)> {
    let (head, content) = packet.split_first_chunk().context("a short packet")?;
    let header = Header::parse(*head)?;
    Ok((header, header.unpack(content)?))
}

/// Returns an uncompressed packet with this content in rencode.
fn plain_packet(content: &[u8]) -> anyhow::Result<Vec<u8>> {
    let size = u32::try_from(content.len())?.to_be_bytes();
    Ok([&b"P\x01\0\0"[..], &size, content].concat())
}

fn read_packet(stream: &mut TcpStream) -> anyhow::Result<Vec<u8>> {
    let mut packet = vec![0; HEADER_BYTES];
    stream.read_exact(&mut packet)?;
    let length = u32::from_be_bytes(packet[4..].try_into()?);
    stream.take(length.into()).read_to_end(&mut packet)?;
    Ok(packet)
}

/// Starts a session that sends pictures when a client asks for them.
fn start_session() -> anyhow::Result<SocketAddr> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let address = listener.local_addr()?;
    // The chunk of a recorded picture, with another size, and the packet after it.
    let mut picture = PICTURE[..4].to_vec();
    picture.extend(CHUNK.to_be_bytes());
    picture.resize(HEADER_BYTES + CHUNK as usize, 0x55);
    picture.extend(plain_packet(DRAW)?);
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let picture = picture.clone();
            thread::spawn(move || serve(stream, &picture));
        }
    });
    Ok(address)
}

fn serve(mut stream: TcpStream, picture: &[u8]) -> anyhow::Result<()> {
    read_packet(&mut stream)?;
    // Debian's xpra can't read lz4, with which this was recorded.
    stream.write_all(&plain_packet(&unpacked(SESSION_HELLO)?.1)?)?;
    // The proxy server also sends packets of its own.
    while !read_packet(&mut stream)?.ends_with(b"pictures") {}
    loop {
        stream.write_all(picture)?;
    }
}

/// Returns the memory in KiB and the CPU time of a process and its descendants.
fn usage(pid: u32) -> (u64, Duration) {
    let read = |name: &str| fs::read_to_string(format!("/proc/{pid}/{name}")).unwrap_or_default();
    let memory = read("smaps_rollup");
    let memory = memory.lines().find_map(|line| line.strip_prefix("Pss:"));
    let memory = memory.and_then(|text| text.split_whitespace().next()?.parse().ok());
    let stat = read("stat");
    let fields = stat.rsplit(')').next().unwrap_or_default().split(' ');
    // User and system, in ticks of 10 ms; proc_pid_stat(5).
    let ticks = fields
        .skip(12)
        .take(2)
        .filter_map(|text| text.parse::<u64>().ok());
    let mut sum = (
        memory.unwrap_or(0),
        Duration::from_millis(10 * ticks.sum::<u64>()),
    );
    let threads = fs::read_dir(format!("/proc/{pid}/task"))
        .into_iter()
        .flatten()
        .flatten();
    for thread in threads {
        let children = fs::read_to_string(thread.path().join("children")).unwrap_or_default();
        for child in children
            .split_whitespace()
            .filter_map(|pid| pid.parse().ok())
        {
            let (memory, cpu) = usage(child);
            sum = (sum.0 + memory, sum.1 + cpu);
        }
    }
    sum
}

fn free_port() -> std::io::Result<SocketAddr> {
    TcpListener::bind("127.0.0.1:0")?.local_addr()
}

const ASK_FOR_PICTURES: &[u8] = b"\xc1\x88pictures";
/// `["draw", 1, 0, 0, 100, 100, "png", "", 1, 0, {}]`. The proxy server passes a PNG on, but would convert raw pixels.
const DRAW: &[u8] = b"\xcb\x84draw\x01\0\0\x3e\x64\x3e\x64\x83png\x80\x01\0\x66";
