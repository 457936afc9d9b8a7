//! A run without `--from`: sets up the first host of a farm, or changes what the options name on any broker.

use std::io::{self, Read};
use std::path::Path;

use anyhow::{Context as _, Result, bail, ensure};
use broker::cli::terminal::print;
use broker::config::edit::{Key, Settings};
use pki::{
    CaLocation, FarmName, NodeName, Role, StoredCa, listed_brokers, load_identity_as_root,
    member_directory,
};
use provision::systemd::{AGENT_UNIT, BROKER_UNIT, CA_UNIT, is_active};
use provision::{
    AGENT_PROGRAM, CA_PROGRAM, Change, Executor, FileFacts, Host, Plan, STATE_DIRECTORY,
    TokenSource,
};
use runtime::Clock;
use runtime::files::{MAX_FILE_BYTES, PRIVATE};
use tempfile::NamedTempFile;

use crate::edit;
use crate::facts::{
    ADDRESS_FILE, BROKER_SOCKET, BrokerFacts, RESTART, configuration, possible_roles, start_ca,
    stored_address,
};
use crate::https::{CertificateRequest, DEFAULT_BIND, HttpsFacts, own_names};
use crate::mode::{self, Mode, Progress};
use crate::options::Setup;
use crate::output::{PROGRAM, print_client_settings, warn};

struct SetupFacts {
    broker: BrokerFacts,
    ca: CaLocation,
    mode: Mode,
    /// None if a proxy may provide HTTPS.
    https: Option<HttpsFacts>,
    config_file: Option<FileFacts>,
    /// A broker that the CA on this host lists, while this host still has the packaged session profile.
    better_source: Option<NodeName>,
}

pub(crate) async fn run(options: &Setup) -> Result<()> {
    let host = &options.run.host();
    let is_input = |path: &Path| path == Path::new("-");
    let given = options
        .certificate
        .as_deref()
        .zip(options.key.as_deref())
        .map(<[_; 2]>::from);
    let input = given.is_some_and(|files| files.into_iter().any(is_input));
    let input = input
        .then(|| file_in_memory(host, io::stdin().lock()))
        .transpose()?;
    let resolve = |path| {
        input
            .as_ref()
            .filter(|_| is_input(path))
            .map_or(path, NamedTempFile::path)
    };
    let given = given.map(|files| files.map(resolve).into());

    let executor = Executor::new(PROGRAM, &options.run).await?;
    let facts = SetupFacts::read(host, options, given).await?;
    executor.finish(plan(&facts, options)?).await?;
    if options.run.dry_run {
        return Ok(());
    }
    warn_of_other_farm(host, options.farm.as_ref());
    if let Some(https) = &facts.https {
        print_client_settings(host, &https.name, &configuration(host)?)?;
    }
    match facts.mode {
        Mode::CreateFarm | Mode::JoinOwnCa => invite_server(host, &facts.broker.node).await,
        Mode::Change
            if given.is_some()
                && listed_brokers(&host.path(member_directory(Role::Auth))).len() > 1 =>
        {
            print("To give this certificate to the other brokers, run: x2gobrokerctl push\n")
        }
        Mode::Change if facts.broker.is_in_farm() => Ok(()),
        Mode::Change => print(
            "This broker is in no farm. To create one, install x2gobroker-ca, and run this program without \
             --certificate\n",
        ),
    }
}

impl SetupFacts {
    /// `given` are the files with a certificate and its key.
    async fn read(host: &Host, options: &Setup, given: Option<(&Path, &Path)>) -> Result<Self> {
        let broker = BrokerFacts::read(host).await?;
        let ca = CaLocation::below(host.root())?;
        let mode = mode::decide(
            options.request(),
            progress(&broker, &ca),
            &ca,
            host.exists(CA_PROGRAM),
        )?;
        let https = match (mode, given, &broker.config.http.https) {
            (Mode::Change, None, None) => None,
            (_, files, configured) => {
                let wanted = CertificateRequest {
                    files,
                    names: &options.name,
                    own_names: own_names(host, &broker.node).await,
                };
                Some(HttpsFacts::read(host, configured.as_ref(), &wanted).await?)
            }
        };
        let mut better_source = None;
        if mode == Mode::JoinOwnCa
            && !broker.is_in_farm()
            && is_packaged(&host.text(&broker.config.inifile.session_profiles)?)
        {
            let listed = StoredCa::below(host.root())?.map(|ca| ca.brokers(Clock::system().now()));
            better_source = listed
                .into_iter()
                .flatten()
                .find(|node| *node != broker.node);
        }
        let config_file = host.file(host.name_of(&broker.origin.config_file))?;
        Ok(Self {
            broker,
            ca,
            mode,
            https,
            config_file,
            better_source,
        })
    }
}

fn progress(broker: &BrokerFacts, ca: &CaLocation) -> Progress {
    let mut missing = broker.missing_roles.iter();
    let was_interrupted = *ca == CaLocation::Here
        && missing.any(|facts| broker.journal.is_unfinished(facts.role().as_str()));
    match broker.config.http.https {
        _ if broker.missing_roles.is_empty() => Progress::Complete,
        _ if broker.is_in_farm() && !was_interrupted => Progress::Joined,
        Some(_) => Progress::Standalone,
        None => Progress::New,
    }
}

fn check(facts: &SetupFacts, options: &Setup) -> Result<()> {
    ensure!(
        options.address.is_none() || !matches!(facts.ca, CaLocation::Elsewhere(_)),
        "--address is for the host of the CA"
    );
    ensure!(
        facts.https.is_some() || options.name.is_empty(),
        "--name is for a certificate, and this broker serves no HTTPS"
    );
    if let Some(other) = &facts.better_source {
        bail!(
            "nothing was changed: this farm has other brokers, and this host would offer the packaged session profile to all \
             users; run: x2gobroker-setup --from {other}. If all are lost, restore /etc/x2go first, or revoke them"
        );
    }
    Ok(())
}

fn plan(facts: &SetupFacts, options: &Setup) -> Result<Plan> {
    check(facts, options)?;
    let SetupFacts { broker, mode, .. } = facts;
    // First, because a farm is no longer new once it has its CA.
    let mut plan = plan_settings(facts, options)?;
    if *mode == Mode::CreateFarm {
        let farm = options
            .farm
            .as_ref()
            .map_or("x2go", FarmName::as_str)
            .to_owned();
        let report = format!("Created the CA of the farm {farm}\n{KEEP_CA}");
        plan.apply([Change::CreateCa { farm }], report);
    }
    let joins_as_broker = *mode != Mode::Change && !broker.is_in_farm();
    let enables_https = facts
        .https
        .as_ref()
        .is_some_and(|https| https.writes_defaults);
    // Joining restarts the broker anyway.
    let needs_restart =
        (enables_https && !joins_as_broker) || broker.journal.is_unfinished(RESTART);
    plan.apply(needs_restart.then(|| Change::begin(RESTART)), "");
    plan.append(
        facts
            .https
            .as_ref()
            .map(HttpsFacts::plan)
            .unwrap_or_default(),
    );
    if let Some(address) = options
        .address
        .as_ref()
        .filter(|_| options.address != broker.address)
    {
        let directory = Change::CreateDirectory {
            path: STATE_DIRECTORY.into(),
            mode: 0o700,
        };
        plan.apply(
            [
                directory,
                Change::write(ADDRESS_FILE, format!("{address}\n"), PRIVATE),
            ],
            "",
        );
    }
    // Later, the operator may have moved the CA.
    if joins_as_broker {
        plan.apply(start_ca(), "");
    }
    if *mode != Mode::Change {
        let token = TokenSource::OwnCa(options.address.clone().or_else(|| broker.address.clone()));
        let joins = broker
            .missing_roles
            .iter()
            .map(|&role| (role, token.clone()));
        plan.append(broker.plan_joins(joins.collect(), options.tuning(), ""));
    }
    if needs_restart {
        let configured = broker.config.http.https.as_ref().map(|https| https.bind);
        plan.append(broker.plan_restart(configured.or(enables_https.then_some(DEFAULT_BIND))));
    }
    Ok(plan)
}

fn plan_settings(facts: &SetupFacts, options: &Setup) -> Result<Plan> {
    const KEEP_HISTORY: Key<'_> = ("global", "keep-history");
    let SetupFacts { broker, mode, .. } = facts;
    let file = facts.config_file.as_ref();
    let mut values = Vec::new();
    if options.browser_desktops && broker.config.frontends.novnc.is_none() {
        values.push((("http", "browser-desktops"), "yes"));
    }
    // The history has personal data, so a broker that is already in use does not get it unasked.
    let is_new = *mode == Mode::CreateFarm && broker.config.http.https.is_none();
    let lacks_key = |file: &FileFacts| Settings(file.content.to_vec()).get(KEEP_HISTORY).is_none();
    if is_new && file.is_some_and(lacks_key) {
        values.push((KEEP_HISTORY, "7d"));
    }
    let mut plan = Plan::default();
    if !values.is_empty() {
        let lines = values
            .iter()
            .map(|((_, key), value)| format!("{key} = {value}"));
        let lines = Vec::from_iter(lines).join(" and ");
        let report = format!("Set {lines} in {}\n", broker.origin.config_file.display());
        plan.apply(edit::set_in_file(file, &values)?, report);
    }
    Ok(plan)
}

/// Ignores the desktop, which admins change before they set up a host.
fn is_packaged(profiles: &str) -> bool {
    let is_setting = |line: &&str| {
        !line.is_empty() && !line.starts_with(['#', ';']) && !line.starts_with("command")
    };
    let [own, packaged] =
        [profiles, PACKAGED_PROFILES].map(|text| text.lines().map(str::trim).filter(is_setting));
    own.eq(packaged)
}

fn warn_of_other_farm(host: &Host, wanted: Option<&FarmName>) {
    if let Ok(identity) =
        load_identity_as_root(&host.path(member_directory(Role::Broker)), &Clock::system())
        && wanted.is_some_and(|wanted| identity.subject().farm != *wanted)
    {
        let farm = &identity.subject().farm;
        warn(format!(
            "--farm has no effect: this farm is called {farm}, and can't be renamed"
        ));
    }
}

/// Prints the command with which the next X2Go server joins.
async fn invite_server(host: &Host, node: &NodeName) -> Result<()> {
    print(&idle_roles(host, node).await)?;
    if !is_active(host, CA_UNIT).await {
        return print("No host can join, because x2gobroker-ca is off on this host\n");
    }
    let token = host
        .create_token(
            &["token", "--role", "agent", "--any-node"],
            stored_address(host)?.as_deref(),
        )
        .await?;
    print(&format!("To add an X2Go server within an hour:\n{token}"))
}

/// Says which roles this host does not have at present, and how it gets them.
async fn idle_roles(host: &Host, node: &NodeName) -> String {
    let mut text = String::new();
    for role in possible_roles(host) {
        let has_certificate =
            load_identity_as_root(&host.path(member_directory(role)), &Clock::system()).is_ok();
        let is_running = match role {
            Role::Broker => {
                is_active(host, BROKER_UNIT).await || is_active(host, BROKER_SOCKET).await
            }
            Role::Agent => is_active(host, AGENT_UNIT).await,
            _ => true,
        };
        if !has_certificate || !is_running {
            text += &format!(
                "The role {role} is off on this host, and stays off. To change that, join with: x2gobrokerctl token \
                 --role {role} --node {node}\n"
            );
        }
    }
    if !host.exists(AGENT_PROGRAM) && host.exists("/usr/bin/x2gostartagent") {
        text += "For sessions on this host, install x2gobroker-agent, and run this command again\n";
    }
    text
}

/// Returns a file in memory that only root can read.
pub(crate) fn file_in_memory(host: &Host, input: impl Read) -> Result<NamedTempFile> {
    let mut file = NamedTempFile::with_prefix_in("standard-input.", host.path("/run"))
        .context("can't write in /run")?;
    let mut input = input.take(MAX_FILE_BYTES as u64 + 1);
    io::copy(&mut input, &mut file).context("standard input")?;
    Ok(file)
}

const KEEP_CA: &str =
    "Back up /var/lib/x2gobroker-ca, or give a second broker a spare with --spare-ca\n";
const PACKAGED_PROFILES: &str =
    include_str!("../../../deploy/examples/x2gobroker-sessionprofiles.conf");
