//! `x2gobroker-pubkeyauthorizer`: allows a broker to run the agent on this X2Go server over SSH.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use broker::cli::program::{block_on, end_tool, parse};
use broker::cli::terminal::{note, print};
use broker::legacy_agents::agent_key::{AgentKey, merge};
use clap::Parser;
use http::Uri;
use http::header::LOCATION;
use http_body_util::{BodyExt as _, Limited};
use pki::http_client::{self, ClientConfig};
use runtime::AgentAccount;

use crate::account::{AccountOptions, SshFolder};

/// Authorize a broker's SSH keys on an X2Go server.
///
/// Downloads the broker's public keys and adds any missing keys to
/// ~x2gobroker/.ssh/authorized_keys. Existing lines are preserved. The keys are restricted to
/// running the setuid helper, /usr/lib/x2go/x2gobroker-agent.
///
/// This is needed only if the broker queries the server over SSH. Run it once as root on each such
/// server.
#[derive(Debug, Parser)]
#[command(name = PROGRAM, version = runtime::version(), after_help = AFTER_HELP)]
pub(crate) struct Authorizer {
    /// URL of the broker's public keys: https://BROKER:PORT/pubkeys/. An http:// URL is accepted
    /// with a warning, but the keys are then not authenticated.
    #[arg(short = 't', visible_short_alias = 'b', long, value_name = "URL")]
    broker_url: Uri,

    /// Trusted root certificates for verifying the broker's certificate [default: the system's root
    /// certificates].
    #[arg(
        long,
        value_name = "FILE",
        default_value_os_t = runtime::distribution::system_roots().to_owned(),
        hide_default_value = true
    )]
    ca_file: PathBuf,

    #[command(flatten)]
    account: AccountOptions,
}

pub fn pubkeyauthorizer() -> ExitCode {
    let options: Authorizer = parse();
    end_tool(PROGRAM, run(&options).map(|()| ExitCode::SUCCESS))
}

fn run(options: &Authorizer) -> Result<()> {
    ensure!(
        AgentAccount::of_this_host() == AgentAccount::Shared,
        "brokers can't run the agent of this host over SSH, because it has its own account; run x2gobroker-setup \
         --share-account first"
    );
    let url = &options.broker_url;
    // Root may be the only one who can read this file.
    let tls = match url.scheme_str() {
        Some("https") => Some(pki::https_client_config(&options.ca_file)?),
        Some("http") => None,
        _ => bail!("the URL must begin with https:// or http://"),
    };
    // Drop privileges before reading untrusted data.
    let folder = options.account.enter()?;
    if url.scheme_str() == Some("http") {
        note(
            PROGRAM,
            "WARNING: over http:// the keys are not authenticated, and their owner can run the agent on \
             this server. Compare them with those of the broker, or use https://",
        );
    }
    let text = block_on(async {
        tokio::time::timeout(DEADLINE, download(url, tls, &options.ca_file))
            .await
            .unwrap_or_else(|_elapsed| bail!("no complete answer within {DEADLINE:?}"))
    })?
    .with_context(|| format!("the keys can't be downloaded from {url}"))?;
    let keys = parse_keys(&text);
    if keys.is_empty() {
        bail!("{url} contains no key for agents; run x2gobroker-keygen on the broker host");
    }
    install(&folder, keys)
}

async fn download(url: &Uri, tls: Option<Arc<ClientConfig>>, roots: &Path) -> Result<String> {
    let server = url.authority().map_or("", |server| server.as_str());
    ensure!(!server.contains('@'), "the URL must not contain a password");
    let answer = http_client::get(url, tls, None).await.map_err(|error| {
        let problem = match error.kind() {
            ErrorKind::InvalidData => format!(
                "the certificate of {server} is not trusted by {}; set its root certificate with \
                 --ca-file",
                roots.display()
            ),
            _ => format!("{server} does not answer"),
        };
        anyhow!(error).context(problem)
    })?;
    let (head, body) = answer.response.into_parts();
    if head.status.is_redirection() {
        let to = head.headers.get(LOCATION).and_then(|to| to.to_str().ok());
        bail!("the server redirects; try {}", to.unwrap_or("another URL"));
    }
    ensure!(
        head.status.is_success(),
        "the server answered with status {}",
        head.status
    );
    let content = Limited::new(body, MAX_BYTES)
        .collect()
        .await
        .map_err(|error| anyhow!("the answer can't be read: {error}"))?
        .to_bytes();
    String::from_utf8(content.into()).context("the answer is not UTF-8 text")
}

/// Parses the downloaded keys. Reports and skips invalid lines.
fn parse_keys(text: &str) -> Vec<AgentKey> {
    let mut keys = Vec::new();
    let lines = (1..).zip(text.lines());
    let filled = lines.filter(|(_, line)| !line.trim().is_empty());
    for (number, line) in filled.take(MAX_KEYS) {
        match AgentKey::parse(line) {
            Ok(key) => keys.push(key),
            Err(error) => note(PROGRAM, &format!("line {number} is skipped: {error}")),
        }
    }
    keys
}

fn install(folder: &SshFolder, keys: Vec<AgentKey>) -> Result<()> {
    // Without the lock, two concurrent runs could lose keys.
    let _locked = folder.lock()?;
    let (content, mode) = folder.read(FILE)?.unwrap_or((Vec::new(), MODE));
    let merged = merge(&content, keys);
    if let Some(content) = &merged.content {
        folder.write(FILE, content, mode)?;
    }
    let mut report = String::new();
    for key in &merged.added {
        report += &format!("added: {key}\n");
    }
    for key in &merged.present {
        report += &format!("already present: {key}\n");
    }
    for key in &merged.unrestricted {
        note(
            PROGRAM,
            &format!(
                "WARNING: this key is present without command=, so it can run any program with this \
                 account; remove its line and run this program again: {key}"
            ),
        );
    }
    print(&report)
}

const PROGRAM: &str = "x2gobroker-pubkeyauthorizer";
const FILE: &str = "authorized_keys";
/// The same mode as in x2gobroker 0.0.4.3; public keys are not secret.
const MODE: u32 = 0o644;
/// Maximum number of keys; a broker has one per key type and replica.
const MAX_KEYS: usize = 100;
/// Maximum size of the download; enough for all keys.
const MAX_BYTES: usize = 256 * 1024;
/// Timeout for name lookup, connection and download together.
const DEADLINE: Duration = Duration::from_secs(20);

const AFTER_HELP: &str = "\
Exit codes:
  0  The broker's keys are installed.
  1  An error occurred.
  2  The command line is invalid.";
