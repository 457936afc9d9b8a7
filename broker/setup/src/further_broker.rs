//! `--from`: makes this host a copy of another broker.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, anyhow, ensure};
use broker::cli::sources::without_warnings;
use broker::cli::terminal::print;
use broker::config::{Config, OwnPart, OwnSettings, keepalived};
use pki::{CaCopy, CaLocation, ROOTS, Role, StoredCa, member_directory};
use provision::{
    CA_PROGRAM, Change, Executor, Host, JoinFacts, OnFailure, Plan, SpareFacts, TokenSource,
    Transaction, plan_spare,
};
use runtime::printable;

use crate::backup::PREVIOUS_FILES;
use crate::bundle::{Bundle, SAME_FILES};
use crate::certified::Replacement;
use crate::copy::{Differences, Ends};
use crate::factors::{self, FactorFacts};
use crate::facts::{BrokerFacts, RESTART, own_settings, require, start_ca};
use crate::history::{self, History};
use crate::host_keys::{HostKeyFacts, ensure_shareable};
use crate::https::{self, CertificateRequest, HttpsFacts, own_names};
use crate::options::Setup;
use crate::output::{PROGRAM, print_client_settings, warn};
use crate::push_key::{NEEDS_LOGIN, PushKeyFacts};
use crate::saved_usage::ReceivedUsage;
use crate::{known_hosts, serving, sign_on, source, ssh};

struct CopyFacts {
    broker: BrokerFacts,
    files: Differences,
    profile_files: Vec<PathBuf>,
    /// As it is after the copy.
    history: History,
    protection: Protection,
    host_keys: HostKeyFacts,
    /// The configuration after the copy.
    config: Config,
    factors: FactorFacts,
    spare: SpareFacts,
    /// An error here does not stop the copy.
    push_key: Result<PushKeyFacts>,
    /// Whether the CA of the other broker's farm is on this host.
    has_ca: bool,
}

/// What a copy does if it would undo a change.
#[derive(Clone, Copy)]
enum Protection {
    Refuse,
    Overwrite,
    /// No earlier copy tells what was changed here.
    Unknown,
}

pub(crate) async fn run(options: &Setup, source: &str) -> Result<()> {
    let host = &options.run.host();
    if options.spare_ca {
        require(host, CA_PROGRAM, "x2gobroker-ca")?;
    }
    // Before other commands have to wait, since ssh may ask questions.
    let (bundle, usage) = fetch(options, source, &BrokerFacts::read(host).await?)?;
    install(options, source, bundle, usage).await
}

/// Installs a bundle whose sender has been checked.
pub(crate) async fn install(
    options: &Setup,
    source: &str,
    mut bundle: Bundle,
    usage: ReceivedUsage,
) -> Result<()> {
    let host = &options.run.host();
    let executor = Executor::new(PROGRAM, &options.run).await?;
    let history = History::read(host)?;
    // A file that no copy has seen here belongs to this broker.
    bundle
        .removed
        .retain(|path| history.has_shared(path) || !host.exists(path));
    factors::add_separator(host, &mut bundle);
    sign_on::turn_off_unless_in(host, &mut bundle);
    let facts = CopyFacts::read(host, &bundle, history, options).await?;
    let copied = executor.finish(plan(&facts, &bundle, options)?).await;
    // A later step can fail after the files have changed.
    history::publish(&options.run).await;
    copied?;
    if options.run.dry_run {
        return check_complete(&facts);
    }
    let config = &facts.config;
    let other_separator =
        factors::other_separator(&bundle, &host.path(&config.authservice_socket)).await;
    if let Some(text) = other_separator {
        warn(text);
    }
    if let Some(text) = sign_on::check_copy(host).await {
        warn(text);
    }
    if options.pushed {
        check_complete(&facts)?;
        serving::wait(host, &options.run).await?;
        let is_same = facts.files.own.is_empty()
            && other_separator.is_none()
            && !facts.factors.lacks_any_of(&bundle);
        if is_same && bundle.wants_confirmation {
            print(&format!("{SAME_FILES}\n"))?;
        }
        return Ok(());
    }
    let imported = usage.import(host);
    if options.ssh_host_keys {
        announce_host_keys(&facts, &bundle, source)?;
    }
    print_advice(host, &facts, &bundle, options).await?;
    check_complete(&facts).and(imported)
}

/// Fails if this broker needs a change by hand.
fn check_complete(facts: &CopyFacts) -> Result<()> {
    let missed = &facts.files.missed;
    ensure!(missed.is_empty(), missed.join("; "));
    Ok(())
}

fn announce_host_keys(facts: &CopyFacts, bundle: &Bundle, source: &str) -> Result<()> {
    if source == "-" {
        warn(
            "if root on other brokers knows this host's old keys, remove them there with ssh-keygen -R",
        );
        return Ok(());
    }
    let others = bundle
        .brokers
        .iter()
        .filter(|(node, _)| *node != facts.config.mesh.node.as_str());
    let mut destinations = vec![source.to_owned()];
    destinations
        .extend(others.map(|(_, destination)| ssh::as_user(ssh::user_in(source), destination)));
    known_hosts::announce(&facts.host_keys.changes(&bundle.host_keys), &destinations)
}

async fn print_advice(
    host: &Host,
    facts: &CopyFacts,
    bundle: &Bundle,
    options: &Setup,
) -> Result<()> {
    let CopyFacts { broker, config, .. } = facts;
    let mut name = "SHARED-NAME".to_owned();
    if let Some(https) = &config.http.https {
        let wanted = CertificateRequest {
            files: None,
            names: &[],
            own_names: own_names(host, &broker.node).await,
        };
        name = HttpsFacts::read(host, Some(https), &wanted).await?.name;
        print_client_settings(host, &name, config)?;
    }
    if !options.ssh_host_keys
        && let Some(lines) = facts.host_keys.known_hosts_lines(&bundle.host_keys, &name)
        && (!broker.is_in_farm() || config.ssh.is_in_use())
    {
        print(&format!("{SEPARATE_KEYS}\n{lines}\n"))?;
    }
    if !broker.is_in_farm() {
        let group = &config.ssh.group;
        print(&format!(
            "If clients reach the brokers over SSH, add their users to the group {group} on this host, too\n"
        ))?;
    }
    let runs_keepalived = keepalived::read(host.root(), &[]).is_running;
    match &bundle.floating_addresses {
        Some(addresses) if !runs_keepalived => print(&format!(
            "{} runs keepalived ({}), and this host does not, so it can't take over. {SET_UP_KEEPALIVED}\n",
            bundle.host.as_str(),
            printable(&addresses.join(", "))
        ))?,
        None if !broker.is_in_farm() => print(
            "Add the address of this host to the name that clients use, unless you give that name floating addresses\n",
        )?,
        _ => {}
    }
    Ok(())
}

/// Gets the other broker's files, with the tokens and the spare that this run needs. That broker gets no option that it need
/// not know.
fn fetch(options: &Setup, source: &str, broker: &BrokerFacts) -> Result<(Bundle, ReceivedUsage)> {
    if options.ssh_host_keys {
        ensure_shareable(&broker.config)?;
    }
    let node = options.replace.then_some(&broker.node);
    if options.run.dry_run {
        return source::fetch(options, source, &[]);
    }
    let mut wanted = Vec::from_iter(options.ssh_host_keys.then_some("--ssh-host-keys"));
    let Some(ca) = &options.ca else {
        if roles_to_join(broker).next().is_some() {
            wanted.push("--with-tokens");
            wanted.extend(node.iter().flat_map(|node| ["--node", node.as_str()]));
        }
        wanted.extend(options.spare_ca.then_some("--spare-ca"));
        return source::fetch(options, source, &wanted);
    };
    let (mut bundle, usage) = source::fetch(options, source, &wanted)?;
    bundle.ca = options.spare_ca.then(|| source::fetch_ca(ca)).transpose()?;
    for role in roles_to_join(broker).map(JoinFacts::role) {
        bundle
            .tokens
            .insert(role.to_string(), source::fetch_token(ca, role, node)?);
    }
    Ok((bundle, usage))
}

/// A broker that only gets up to date gets no further role.
fn roles_to_join(broker: &BrokerFacts) -> impl Iterator<Item = JoinFacts> {
    let missing = broker.missing_roles.iter().copied();
    missing
        .filter(|facts| !broker.is_in_farm() || broker.journal.is_unfinished(facts.role().as_str()))
}

impl CopyFacts {
    async fn read(
        host: &Host,
        bundle: &Bundle,
        mut history: History,
        options: &Setup,
    ) -> Result<Self> {
        ensure!(
            bundle.fits_roots(&host.text(member_directory(Role::Broker).join(ROOTS))?),
            "this broker is in another farm than the other one; to leave it, stop its services, and remove /etc/x2go/pki"
        );
        let broker = BrokerFacts::read(host).await?;
        let own = OwnSettings {
            config_file: bundle.config_file.clone(),
            ..own_settings(host, &broker.origin, &broker.config)
        };
        let either = kept_by_either(own.clone(), &broker, bundle).context(KEEPS_FILES)?;
        let mut files = Differences::read(host, bundle, &either)?;
        let protection = if history.is_empty() {
            Protection::Unknown
        } else if options.overwrite {
            Protection::Overwrite
        } else {
            Protection::Refuse
        };
        files.compare_history(host, bundle, &own, &either, &mut history)?;
        files
            .compare_certificates(host, broker.config.http.https.as_ref())
            .context(KEEPS_FILES)?;
        let host_keys = match HostKeyFacts::read(host).await {
            Err(_) if !options.ssh_host_keys => HostKeyFacts::default(),
            read => read?,
        };
        let has_ca = roles_to_join(&broker).next().is_some()
            && bundle.tokens.is_empty()
            && CaLocation::below(host.root())? == CaLocation::Here
            && StoredCa::below(host.root())?.is_some_and(|ca| ca.has_one_of(&bundle.roots));
        Ok(Self {
            config: config_after_copy(host, &broker, bundle, &files).context(KEEPS_FILES)?,
            factors: FactorFacts::read(host, &broker.config, &files).await?,
            spare: SpareFacts::read(host).await?,
            push_key: PushKeyFacts::read(host).await,
            profile_files: Vec::from_iter(
                broker
                    .origin
                    .profile_files()
                    .iter()
                    .map(|it| host.name_of(it)),
            ),
            history,
            protection,
            host_keys,
            has_ca,
            broker,
            files,
        })
    }
}

/// Adds what the other broker does not share. A new broker has nothing of its own yet, so it starts with that.
fn kept_by_either(
    mut own: OwnSettings,
    broker: &BrokerFacts,
    bundle: &Bundle,
) -> Result<OwnSettings> {
    let theirs = broker.origin.preview(
        &bundle.content_of(&own.config_file)?,
        &bundle.content_of(&own.defaults_file)?,
    );
    let theirs = without_warnings(theirs)?;
    if broker.is_in_farm() {
        own.parts.extend(
            theirs
                .own_parts
                .iter()
                .filter(|part| !broker.config.own_parts.contains(part)),
        );
    }
    if own.parts.contains(&OwnPart::Certificate) {
        let both = theirs
            .http
            .https
            .into_iter()
            .chain(broker.config.http.https.clone());
        own.files
            .extend(both.flat_map(|https| [https.certificate, https.key]));
    }
    Ok(own)
}

/// Fails if the new settings, or a new certificate, can't be used.
fn config_after_copy(
    host: &Host,
    broker: &BrokerFacts,
    bundle: &Bundle,
    files: &Differences,
) -> Result<Config> {
    let origin = &broker.origin;
    let content = |path: &Path| files.content_afterwards(host, path);
    let defaults = content(&host.name_of(&origin.defaults_file))?;
    let config = without_warnings(origin.preview(&content(&bundle.config_file)?, &defaults))?;
    if let Some(https) = &config.http.https
        && (config.http.https != broker.config.http.https
            || [&https.certificate, &https.key]
                .iter()
                .any(|path| files.new_content(path).is_some()))
    {
        https::check_contents(host, &content(&https.certificate)?, &content(&https.key)?)
            .with_context(|| {
                format!(
                    "{} of the other broker can't be used",
                    https.certificate.display()
                )
            })?;
    }
    Ok(config)
}

fn plan(facts: &CopyFacts, bundle: &Bundle, options: &Setup) -> Result<Plan> {
    let CopyFacts {
        broker,
        files,
        config,
        ..
    } = facts;
    let mut plan = Plan::default();
    for warning in facts
        .factors
        .check(bundle, broker, options.allow_fewer_factors)?
    {
        plan.warn(warning);
    }
    let needs_restart = broker.config.changes_for_a_restart(config).next().is_some()
        || broker.journal.is_unfinished(RESTART);
    let ends = Ends {
        source: bundle.host.as_str(),
        target: broker.node.as_str(),
    };
    plan.say(files.describe(&facts.profile_files, ends));
    // Before any refusal, because --overwrite overrides them all.
    if let Some(text) = files.replacement.as_ref().and_then(Replacement::warning) {
        plan.warn(text);
    }
    plan.append(plan_protection(facts, ends));
    // A copy does not spread a certificate that was probably installed by mistake.
    if matches!(files.replacement, Some(Replacement::LosesNames(_)))
        && (options.pushed || broker.is_in_farm())
        && !options.overwrite
    {
        let Ends { source, target } = ends;
        plan.fail(format!(
            "nothing was changed on {target}. If the HTTPS certificate of {source} has the right names, add --overwrite"
        ));
    }
    plan.add(Transaction {
        changes: files.backups(),
        summary: Some(String::new()),
        ..Transaction::default()
    });
    plan.add(Transaction {
        changes: needs_restart
            .then(|| Change::begin(RESTART))
            .into_iter()
            .chain(files.changes())
            .chain((!files.is_empty()).then_some(Change::CheckBrokerConfig))
            .chain(facts.history.store()?)
            .collect(),
        report: if files.replaces_files() {
            format!("The earlier files are in {PREVIOUS_FILES}\n")
        } else {
            String::new()
        },
        summary: Some(String::new()),
        on_failure: OnFailure::StopWith(KEEPS_FILES.to_owned()),
        ..Transaction::default()
    });
    if facts.has_ca {
        plan.apply(start_ca(), "");
    }
    let hint = if options.replace {
        ""
    } else {
        " (if it has the name of a lost host, add --replace)"
    };
    plan.append(broker.plan_joins(tokens(facts, bundle, options)?, options.tuning(), hint));
    if let Some(key) = &bundle.push_key {
        let own = facts.push_key.as_ref();
        let own = own.map_err(|error| anyhow!("{error:#}"));
        plan.append_optional(own.and_then(|own| own.plan(key)), NEEDS_LOGIN);
    }
    if options.spare_ca && options.run.dry_run {
        plan.say("Store a spare CA\n");
    } else if options.spare_ca {
        let copy = CaCopy::parse(bundle.ca.as_deref().context(NO_CA)?)?;
        plan.append(plan_spare(&facts.spare, &copy, &bundle.roots)?);
    }
    if needs_restart && broker.is_in_farm() {
        plan.append(broker.plan_restart(config.http.https.as_ref().map(|https| https.bind)));
    } else if needs_restart {
        // Joining has restarted it.
        plan.apply([Change::finish(RESTART)], "");
    }
    if options.ssh_host_keys {
        plan.append(
            facts
                .host_keys
                .plan_sharing(&bundle.host_keys, options.run.dry_run)?,
        );
    }
    Ok(plan)
}

fn plan_protection(facts: &CopyFacts, Ends { source, target }: Ends<'_>) -> Plan {
    let mut plan = Plan::default();
    let undone = facts.files.undone();
    match facts.protection {
        _ if undone.is_empty() => {}
        Protection::Refuse if facts.files.brings_news => plan.fail(format!(
            "nothing was changed on {target}, because both {source} and {target} have changed, and this copy would undo changes \
             that {source} lacks:{undone}\nRepeat those changes on {source}, and then add --overwrite"
        )),
        Protection::Refuse => plan.fail(format!(
            "nothing was changed on {target}, because this copy would undo changes that {source} lacks:{undone}\n\
             To keep them, run on {target}: x2gobrokerctl push. To undo them, add --overwrite"
        )),
        Protection::Overwrite => plan.warn(format!("this copy undoes changes on {target} that {source} lacks:{undone}")),
        Protection::Unknown if facts.broker.is_in_farm() => {
            plan.warn("this broker has no record of an earlier copy, so this one may undo changes that were made here");
        }
        Protection::Unknown => {}
    }
    plan
}

/// Returns a token for each role. Only a broker can't do without one.
fn tokens(
    facts: &CopyFacts,
    bundle: &Bundle,
    options: &Setup,
) -> Result<Vec<(JoinFacts, TokenSource)>> {
    let mut tokens = Vec::new();
    for join in roles_to_join(&facts.broker) {
        match bundle.tokens.get(join.role().as_str()) {
            Some(token) => tokens.push((join, TokenSource::Given(token.parse()?))),
            // A dry run has asked for none, and uses none.
            None if facts.has_ca || options.run.dry_run => {
                tokens.push((join, TokenSource::OwnCa(facts.broker.address.clone())));
            }
            None => ensure!(join.role() != Role::Broker, NO_TOKEN),
        }
    }
    Ok(tokens)
}

const SEPARATE_KEYS: &str = "The brokers have different SSH host keys. If clients reach them over SSH under one name, run this \
    command\nagain with --ssh-host-keys, or add these lines to each client's known_hosts:";
const SET_UP_KEEPALIVED: &str = "Set it up here, and enter this\nhost's address and name in keepalived.conf on all brokers; see \
    /usr/share/doc/x2gobroker-common/docs/brokers.md";
const KEEPS_FILES: &str = "this broker keeps its earlier files";
const NO_CA: &str = "the other broker has sent no CA; name the host on which it runs with --ca, or add --spare-ca to --export";
const NO_TOKEN: &str = "the other broker has sent no token; name the host of the CA with --ca, or add --with-tokens there; if \
    the CA is lost, first run on the broker with the spare: x2gobrokerctl promote";
