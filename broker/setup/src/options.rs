//! The command line of `x2gobroker-setup`.

use std::path::{Path, PathBuf};

use clap::{ArgGroup, Parser, Subcommand};
use pki::{FarmName, NodeName};
use provision::{BrokerPart, RunOptions, Tuning};
use runtime::AgentAccount;

use crate::delivery::PushOptions;
use crate::mode::Request;
use crate::output::PROGRAM;
use crate::sign_on::SignOnOptions;

/// Set up a broker of an X2Go farm.
///
/// Without --from, configures this host as the farm's CA, its first broker and an operator host for
/// x2gobrokerctl. Run it as root after installing the x2gobroker-ca and x2gobroker-daemon packages.
/// With --from, configures a further broker and operator host, which needs only x2gobroker-daemon.
/// If the x2gobroker-agent package is installed, the host also becomes an X2Go server, whose agent
/// gets an account of its own.
///
/// By default, the first broker serves HTTPS on port 8443, with a self-signed certificate unless you
/// provide a certificate. The output ends with the broker URL for clients and the join command for
/// the next X2Go server.
///
/// It is safe to run this program again: it preserves the CA, the certificates and your settings,
/// and never brings back a role that was revoked, given up or disabled. Except with --from or --push, it never
/// modifies an existing /etc/x2go/broker/defaults.conf.
#[derive(Debug, Default, Parser)]
#[command(name = PROGRAM, version = runtime::version(), args_conflicts_with_subcommands = true)]
#[command(group = ArgGroup::new("alone").conflicts_with_all(["farm", "name", "certificate", "key", "certificate_only",
    "browser_desktops", "no_tuning", "address", "transfer", "push", "ssh_host_keys", "overwrite", "ssh_user", "ca", "spare_ca", "replace", "allow_fewer_factors", "with_tokens", "node"]))]
#[command(group = ArgGroup::new("copy").args(["from", "push"]))]
#[command(group = ArgGroup::new("hook").args(["certificate_only", "send_certificate"]))]
pub(crate) struct Setup {
    #[command(subcommand)]
    command: Option<Command>,

    /// Name of the new farm. Allowed characters are a-z, 0-9, dot and hyphen [default: x2go].
    #[arg(long, value_name = "NAME", value_parser = FarmName::parse)]
    pub(crate) farm: Option<FarmName>,

    /// Host name or IPv4 address that clients use to reach the brokers. Repeat the option to add
    /// more names to a new self-signed certificate [default: this host's names, or the names in the
    /// certificate].
    #[arg(long, value_name = "HOST", value_parser = NodeName::parse)]
    pub(crate) name: Vec<NodeName>,

    /// HTTPS certificate and its chain, in PEM format; - for standard input. The certificates in the
    /// file, and nothing else, are copied to /etc/x2go/broker/ssl. On a broker that is in a farm, or
    /// already serves HTTPS, only the certificate and its key are replaced, without a restart, and no token is printed.
    #[arg(long, value_name = "FILE", requires = "key")]
    pub(crate) certificate: Option<PathBuf>,

    /// Private key for the HTTPS certificate. This can be the same file.
    #[arg(long, value_name = "FILE", requires = "certificate")]
    pub(crate) key: Option<PathBuf>,

    /// With --certificate, never create or join a farm, whatever the state of this host. For renewal hooks.
    #[arg(long, requires = "certificate", conflicts_with_all = ["farm", "address", "browser_desktops"])]
    pub(crate) certificate_only: bool,

    /// Let users open their desktops in a browser. X2Go servers need the x2gobroker-browser package.
    #[arg(long)]
    pub(crate) browser_desktops: bool,

    /// On a new X2Go server, do not run `x2gobrokerctl tune-x2goserver`, which prepares it for simultaneous starts.
    #[arg(long)]
    no_tuning: bool,

    /// Name or address that other farm hosts use to reach the CA on this host. Later runs remember it
    /// [default: this host's address on the default route, or its only address].
    #[arg(long, value_name = "HOST", value_parser = pki::ca::host_and_port)]
    pub(crate) address: Option<String>,

    /// Join the farm of another broker, and copy its files; see FURTHER BROKERS. Run the command
    /// again to bring this broker up to date. BROKER is a destination for ssh, or - to read the
    /// output of --export from standard input.
    #[arg(long, value_name = "BROKER", group = "transfer",
          conflicts_with_all = ["farm", "name", "certificate", "browser_desktops", "address"])]
    from: Option<String>,

    /// With --from, the destination for ssh of the CA host, if that is not the other broker.
    #[arg(long, value_name = "HOST", requires = "from")]
    pub(crate) ca: Option<String>,

    /// With --from, also keep a copy of the CA, for `x2gobrokerctl promote` if the CA host is lost; see SPARE CA.
    /// With --export on the CA host, add that copy.
    #[arg(long, requires = "transfer")]
    pub(crate) spare_ca: bool,

    /// With --from, take the place of a lost host with this name. Its certificates for the roles of this host are revoked.
    #[arg(long, requires = "from")]
    pub(crate) replace: bool,

    /// With --from, replace this host's SSH host keys with the other broker's keys, for clients that use SSH; see SSH HOST KEYS.
    /// Clients that know the present host keys will report a changed host key. With --export, add the SSH host keys.
    #[arg(long, requires = "transfer")]
    pub(crate) ssh_host_keys: bool,

    /// Check the files of this broker, copy them to all other brokers with ssh, and wait until each serves them; see CHANGES.
    #[arg(long, conflicts_with_all = ["farm", "name", "certificate", "browser_desktops", "address", "no_tuning", "transfer", "ca",
          "spare_ca", "replace", "ssh_host_keys", "with_tokens", "node"])]
    push: bool,

    /// With --push, log in as this user, who needs sudo without a password [default: root, with the key for pushes].
    #[arg(
        long,
        value_name = "USER",
        requires = "push",
        conflicts_with = "transfer"
    )]
    pub(crate) ssh_user: Option<String>,

    /// With --from or --push, replace files even if that undoes a change that their source lacks, or if the new HTTPS
    /// certificate has none of the old names.
    #[arg(long, requires = "copy")]
    pub(crate) overwrite: bool,

    /// With --from or --push, continue even if a broker would let users in without a second factor that the
    /// source asks for.
    #[arg(long, requires = "copy")]
    pub(crate) allow_fewer_factors: bool,

    /// Print the files of this broker, including its HTTPS key, for --from on another host.
    #[arg(long, group = "transfer", conflicts_with_all = ["farm", "name", "certificate", "browser_desktops", "address", "dry_run"])]
    export: bool,

    /// With --export on the CA host, add the tokens with which one new broker can join within ten minutes.
    #[arg(long, requires = "export")]
    pub(crate) with_tokens: bool,

    /// With --with-tokens, make the tokens for the host with this name, so that it can replace a lost one.
    #[arg(long, value_name = "NAME", requires = "with_tokens", value_parser = NodeName::parse)]
    pub(crate) node: Option<NodeName>,

    /// On a broker that is also an X2Go server, run the agent as the user x2gobroker-agent, so that the
    /// broker can't act as local users; see ACCOUNTS. Restarts both services, and changes nothing else.
    #[arg(long, group = "alone")]
    separate_accounts: bool,

    /// Undo --separate-accounts, for the query mode LOCAL, or for brokers that call this server over SSH.
    #[arg(long, group = "alone")]
    share_account: bool,

    /// Sign the limits of the session profiles and the groups of the operator page for the servers, or say why that fails.
    /// x2gobroker-policy.timer runs this.
    #[arg(long, group = "alone")]
    sign_policy: bool,

    /// Only withdraw access to a private key in the certificate file, for the package scripts.
    #[arg(long, group = "alone", hide = true)]
    withdraw_exposed_key: bool,

    /// Only save sshd's rules for users, for x2gobroker-daemon-sshd.service.
    #[arg(long, group = "alone", hide = true)]
    save_sshd_rules: bool,

    /// Only tell the daemon the revisions of the shared files, for the package scripts.
    #[arg(long, group = "alone", hide = true)]
    publish_revisions: bool,

    /// The other end of the key for pushes: reads a signed request from standard input.
    #[arg(long, group = "alone", hide = true)]
    receive: bool,

    /// Give the certificate and key on standard input to this broker, for the certbot hook.
    #[arg(long, value_name = "BROKER", group = "alone", hide = true)]
    send_certificate: Option<String>,

    /// The other end of --push, with the operator's own login.
    #[arg(long, requires = "from", hide = true)]
    pub(crate) pushed: bool,

    /// Let root accept another broker's new SSH host keys, which come on standard input.
    #[arg(long, group = "alone", hide = true)]
    accept_host_keys: bool,

    /// Print a destination for ssh of each other broker, for the certbot hook.
    #[arg(long, group = "alone", hide = true)]
    list_brokers: bool,

    /// Do nothing if this broker keeps its own certificate, for the certbot hook.
    #[arg(long, requires = "hook", hide = true)]
    pub(crate) unless_own: bool,

    /// Print the broker's part of another program's plan, as JSON.
    #[arg(long, group = "alone", hide = true)]
    plan: Option<BrokerPart>,

    #[command(flatten)]
    pub(crate) run: RunOptions,
}

/// What the flags ask for.
pub(crate) enum Action<'a> {
    SetUp,
    CopyFrom(&'a str),
    Export,
    Push,
    Receive,
    SendCertificate(&'a str),
    AcceptHostKeys,
    ListBrokers,
    SignOn(&'a SignOnOptions),
    SwitchAccount(AgentAccount),
    WithdrawExposedKey,
    SaveSshdRules,
    SignPolicy,
    PublishRevisions,
    PrintPlan(BrokerPart),
}

impl Setup {
    pub(crate) fn action(&self) -> Action<'_> {
        match self {
            Self {
                command: Some(Command::SignOn(options)),
                ..
            } => Action::SignOn(options),
            Self {
                from: Some(source), ..
            } => Action::CopyFrom(source),
            Self {
                plan: Some(part), ..
            } => Action::PrintPlan(*part),
            Self {
                send_certificate: Some(broker),
                ..
            } => Action::SendCertificate(broker),
            _ if self.push => Action::Push,
            _ if self.receive => Action::Receive,
            _ if self.accept_host_keys => Action::AcceptHostKeys,
            _ if self.list_brokers => Action::ListBrokers,
            _ if self.export => Action::Export,
            _ if self.separate_accounts => Action::SwitchAccount(AgentAccount::Own),
            _ if self.share_account => Action::SwitchAccount(AgentAccount::Shared),
            _ if self.withdraw_exposed_key => Action::WithdrawExposedKey,
            _ if self.save_sshd_rules => Action::SaveSshdRules,
            _ if self.sign_policy => Action::SignPolicy,
            _ if self.publish_revisions => Action::PublishRevisions,
            _ => Action::SetUp,
        }
    }

    pub(crate) fn run_options(&self) -> &RunOptions {
        self.command
            .as_ref()
            .map_or(&self.run, |Command::SignOn(options)| &options.run)
    }

    pub(crate) fn push_options(&self) -> PushOptions {
        PushOptions {
            overwrite: self.overwrite,
            allow_fewer_factors: self.allow_fewer_factors,
            dry_run: self.run.dry_run,
        }
    }

    /// Returns the options with which `--receive` installs files.
    pub(crate) fn for_push(&self, push: PushOptions) -> Self {
        Self {
            pushed: true,
            overwrite: push.overwrite,
            allow_fewer_factors: push.allow_fewer_factors,
            run: RunOptions {
                dry_run: push.dry_run,
                ..self.run.clone()
            },
            ..Self::default()
        }
    }

    /// Returns the options with which `--receive` installs the certificate and key in a file.
    pub(crate) fn for_certificate(&self, file: &Path, unless_own: bool) -> Self {
        Self {
            certificate: Some(file.into()),
            key: Some(file.into()),
            certificate_only: true,
            unless_own,
            run: self.run.clone(),
            ..Self::default()
        }
    }

    pub(crate) fn tuning(&self) -> Tuning {
        if self.no_tuning {
            Tuning::Skip
        } else {
            Tuning::Apply
        }
    }

    pub(crate) fn request(&self) -> Request {
        let needs_farm = self.farm.is_some() || self.address.is_some() || self.browser_desktops;
        match self.certificate {
            Some(_) if self.certificate_only => Request::CertificateOnly,
            Some(_) if needs_farm => Request::CertificateAndFarm,
            Some(_) => Request::Certificate,
            None if self.browser_desktops => Request::BrowserDesktops,
            None => Request::Farm,
        }
    }
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Let users log in to their page with single sign-on (OpenID Connect).
    ///
    /// Prints the address to register at the provider, reads the client secret from the terminal or from standard
    /// input, and checks the provider. Then it replaces all earlier settings for single sign-on. No restart is needed.
    /// Further brokers get the settings with --push.
    SignOn(SignOnOptions),
}
