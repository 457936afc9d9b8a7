//! One session profile.

use std::sync::Arc;

use proto::policy::Limits;
use proto::{Code, DesktopEnvironment, LabelCondition, SessionKind, SessionProfileId};
use times::WeeklyPeriod;

use super::acl_lines::AclLines;
use super::browser::{BrowserExclusion, BrowserOptions, browser_options};
use super::host::{DEFAULT_SSH_PORT, ProfileHost};
use super::key_types::{NOT_SET, client_keys};
use super::keys::{self, ProfileKeys};
use super::options::{self, ClientOption, Inherited, OptionValue};
use super::preference::{Preference, read_preferences};
use super::qt::PlainValues;
use super::query_mode::{AgentQueryMode, HostKeyPolicy};
use super::section_reader::SectionReader;
use super::selector::Selector;
use super::{broker_keys, literal, timing};
use crate::access::acl::Acl;
use crate::ini::{Entry, flag};

#[derive(Clone, Debug)]
pub struct SessionProfile {
    /// Its section name, which clients send to select it.
    pub id: SessionProfileId,
    /// The name that clients show; empty if the file has none.
    pub name: String,
    /// Its X2Go servers: those that the file names, in this order, then those with a label. May be
    /// empty.
    pub hosts: Arc<[ProfileHost]>,
    /// Labels that select more servers (`@gpu`).
    pub(crate) host_labels: Arc<[LabelCondition]>,
    /// The entries with `!`, each with its text.
    pub(crate) excluded: Arc<[(String, Selector)]>,
    /// When other profiles avoid its servers (`broker-reserve`).
    pub(crate) reserved: Arc<[WeeklyPeriod]>,
    pub limits: Limits,
    /// The servers that get new sessions first (`broker-prefer`).
    pub(crate) preferences: Arc<[Preference]>,
    /// The SSH port of hosts for which the profile sets no port.
    pub sshport: u16,
    /// The command to start. Names of desktops are spelled as X2Go Client spells them.
    pub command: String,
    /// Rules for who may see and use it.
    pub acl: Acl,
    pub(crate) acl_lines: AclLines,
    pub keys: ProfileKeys,
    pub browser: Result<BrowserOptions, BrowserExclusion>,
    /// The names of its hosts, separated by commas, as sent to clients.
    pub host_names: Arc<str>,
    /// How agents are queried; `None` for the backend's mode.
    pub query_mode: Option<AgentQueryMode>,
    /// Policy for legacy servers with an unknown host key; `None` for the backend's policy.
    pub host_key_policy: Option<HostKeyPolicy>,
    /// Maximum number of sessions on all servers (`broker-max-sessions`).
    pub max_sessions: Option<u32>,
    /// Its line in the file.
    pub line: u32,
    options: Vec<Arc<ClientOption>>,
    /// How values are written in a plain answer.
    values: PlainValues,
}

impl SessionProfile {
    /// The options with which clients send the broker password to a server or a proxy.
    pub(crate) const REUSE_PASSWORD: [&str; 2] = ["usebrokerpass", "usebrokerpassforproxy"];

    /// Whether it shows an existing desktop, the user's own or another user's.
    pub fn is_shadow(&self) -> bool {
        self.command == "SHADOW"
    }

    /// Whether it offers the applications of its server. X2Go Client then ignores the command.
    pub(crate) fn is_published(&self) -> bool {
        options::text_of(&self.options, "published").and_then(flag) == Some(true)
    }

    pub(crate) fn kind(&self) -> SessionKind {
        options::kind_of(&self.options)
    }

    /// Whether X2Go Client tries the user's broker password on the server.
    pub(crate) fn uses_broker_password(&self) -> bool {
        options::flag_of(&self.options, "usebrokerpass")
    }

    /// Returns whether X2Go Client offers sshd a key of the user.
    pub(crate) fn uses_own_key(&self) -> bool {
        let file = options::text_of(&self.options, "key");
        options::flag_of(&self.options, "autologin") || file.is_some_and(|file| !file.is_empty())
    }

    pub(crate) fn uses_kerberos(&self) -> bool {
        options::flag_of(&self.options, "krblogin")
    }

    /// Returns false if the client connects to an RDP or XDMCP server by itself.
    pub(crate) fn uses_ssh(&self) -> bool {
        !options::flag_of(&self.options, "directrdp")
            && !options::flag_of(&self.options, "directxdmcp")
    }

    /// Returns the command that its servers must have; empty if there is none.
    pub(crate) fn needed_command(&self) -> &str {
        if self.is_published() {
            ""
        } else {
            &self.command
        }
    }

    /// Returns whether both start the same program with the same arguments, in any spelling of a desktop's name.
    pub(crate) fn has_same_command(&self, other: &Self) -> bool {
        self.command_words().eq(other.command_words())
    }

    fn command_words(&self) -> impl Iterator<Item = &str> {
        let command = DesktopEnvironment::translate(self.needed_command());
        let mut words = command.split_whitespace();
        let program = words.next().map(|program| {
            let mut folders = SEARCH_PATH.into_iter();
            let name = folders.find_map(|folder| program.strip_prefix(folder));
            name.unwrap_or(program)
        });
        program.into_iter().chain(words)
    }

    /// Returns why its desktop is likely to fail, if it needs KDrive and does not ask for that.
    pub(crate) fn kdrive_warning(&self) -> Option<String> {
        kdrive_warning(&self.options)
    }

    /// Returns the text below its name on the user page; empty if there is none.
    pub(crate) fn description(&self) -> &str {
        options::text_of(&self.options, "description").unwrap_or_default()
    }

    /// Returns the value of `icon`, which X2Go Client reads as an image in Base64.
    pub(crate) fn icon(&self) -> &str {
        options::text_of(&self.options, "icon").unwrap_or_default()
    }

    /// Returns the account for all users of the profile, if it sets one.
    pub fn shared_account(&self) -> Option<&str> {
        options::text_of(&self.options, "user").filter(|account| !account.is_empty())
    }

    /// Returns the typed options for clients in the order of the plain answer: the profile's own
    /// keys in file order, then those of `[DEFAULT]`, then the built-in ones. Values that depend on
    /// the request have a type of their own. `autologin`, `key` and `status` are not included.
    pub fn options(&self) -> impl ExactSizeIterator<Item = (&str, &OptionValue)> {
        self.options
            .iter()
            .map(|option| (option.key.as_str(), &option.value))
    }

    /// Writes its lines in a plain answer, from the section header to the last built-in key. A `remark` follows the name.
    /// With `has_code`, clients keep the broker password to themselves.
    pub fn write_plain(
        &self,
        answer: &mut String,
        user: &str,
        hosts: &str,
        remark: Option<&str>,
        has_code: bool,
    ) {
        answer.push('[');
        self.values.write_name(answer, self.id.as_str());
        answer.push_str("]\n");
        for option in &self.options {
            if let Some(remark) = remark.filter(|_| option.key == "name") {
                answer.push_str("name=");
                self.values
                    .write_text(answer, &format!("{} ({remark})", self.name));
            } else if has_code && Self::REUSE_PASSWORD.contains(&option.key.as_str()) {
                answer.extend([&option.key, "=false"]);
            } else {
                answer.push_str(&option.plain);
            }
            match option.value {
                OptionValue::User => self.values.write_text(answer, user),
                OptionValue::Hosts => answer.push_str(hosts),
                _ => {}
            }
            answer.push('\n');
        }
    }

    /// Returns the profile with other rules.
    pub(super) fn with_acl(&self, acl: Acl) -> Self {
        Self {
            acl,
            ..self.clone()
        }
    }

    /// Returns its size in an answer with all profiles.
    pub(super) fn n_bytes(&self) -> usize {
        let options: usize = self.options.iter().map(|option| option.plain.len()).sum();
        options + self.host_names.len()
    }

    /// Parses a section. If it is invalid, returns only its rules, after all problems were reported; None if
    /// a rule can't be read.
    pub(super) fn read(
        reader: &mut SectionReader<'_>,
        inherited: &Inherited,
    ) -> Result<Self, Option<Box<Acl>>> {
        let acl = broker_keys::acl(reader);
        let has_readable_rules = !reader.is_broken();
        let id = SessionProfileId::parse(&reader.section.name);
        if let Err(error) = &id {
            reader.section_error(error.to_string());
        }
        let options = options::client_options(reader, inherited);
        broker_keys::warn_about_keys_without_effect(reader);
        let keys = keys::profile_keys(reader, &options);
        let hosts = match reader.ini.get(&reader.section.name, "host") {
            Some(entry) => reader.parse_once(entry, "hosts", |reader| read_hosts(reader, entry)),
            None => Hosts::new(Vec::from_iter(ProfileHost::parse("localhost")), Vec::new()),
        };
        let sshport = read_sshport(reader, &options);
        note_lan_speed(reader, &options);
        note_missing_kdrive(reader, &options);
        note_kdrive_crashes(reader, &options);
        note_unusable_icon(reader, &options);
        let max_sessions = broker_keys::max_sessions(reader);
        let id = match id {
            Ok(id) if !reader.is_broken() => id,
            _ => return Err(has_readable_rules.then(|| Box::new(acl))),
        };
        let text_of = |key| options::text_of(&options, key).map(str::to_owned);
        Ok(Self {
            id,
            name: text_of("name").unwrap_or_default(),
            host_names: hosts.names,
            hosts: hosts.list,
            host_labels: hosts.labels,
            excluded: hosts.excluded,
            reserved: timing::read_reserved(reader),
            limits: timing::read_limits(reader),
            preferences: read_preferences(reader),
            sshport,
            command: text_of("command").unwrap_or_else(|| "TERMINAL".to_owned()),
            acl,
            acl_lines: AclLines::read(reader),
            query_mode: broker_keys::query_mode(reader),
            host_key_policy: broker_keys::host_key_policy(reader),
            max_sessions,
            browser: browser_options(reader, &options, &keys),
            keys,
            line: reader.section.line,
            options,
            values: reader.values,
        })
    }
}

/// The hook of our agent's package prevents this crash, see `docs/x2goserver.md`.
fn note_lan_speed(reader: &mut SectionReader<'_>, options: &[Arc<ClientOption>]) {
    if options::number_of(options, "speed") == Some(4)
        && !options::flag_of(options, "kdrive")
        && let Some(entry) = reader.entry("speed")
    {
        reader.parse_once(entry, "note", |reader| {
            let text = "at this speed, X2Go Client can crash a locked desktop by resuming it, unless the server has \
                x2gobroker-agentd; speed=3 avoids that";
            let note = reader.problem(entry, text).with_code(Code::SettingRisky);
            reader.problems.push(note);
        });
    }
}

fn kdrive_warning(options: &[Arc<ClientOption>]) -> Option<String> {
    if ["kdrive", "published"]
        .iter()
        .any(|key| options::flag_of(options, key))
    {
        return None;
    }
    DesktopEnvironment::warning(options::text_of(options, "command")?)
}

fn note_missing_kdrive(reader: &mut SectionReader<'_>, options: &[Arc<ClientOption>]) {
    if let Some(warning) = kdrive_warning(options)
        && let Some(entry) = reader.entry("command")
    {
        reader.parse_once(entry, "note", |reader| {
            let text = format!(
                "{warning}; set kdrive=true, and install x2goserver-x2gokdrive on the servers. But {KDRIVE_CRASHES}"
            );
            let note = reader.problem(entry, text).with_code(Code::SettingRisky);
            reader.problems.push(note);
        });
    }
}

fn note_kdrive_crashes(reader: &mut SectionReader<'_>, options: &[Arc<ClientOption>]) {
    if options::flag_of(options, "kdrive")
        && let Some(entry) = reader.entry("kdrive")
    {
        reader.parse_once(entry, "note", |reader| {
            let text =
                format!("{KDRIVE_CRASHES}; advise its users to open this profile in a browser");
            let note = reader.problem(entry, text).with_code(Code::SettingRisky);
            reader.problems.push(note);
        });
    }
}

const KDRIVE_CRASHES: &str = "in X2Go Client, a resize or a resume can crash KDrive 0.0.0.3 while pictures move, and unsaved work is then lost";

fn note_unusable_icon(reader: &mut SectionReader<'_>, options: &[Arc<ClientOption>]) {
    let icon = options::text_of(options, "icon").filter(|icon| !icon.is_empty());
    let Some((icon, entry)) = icon.zip(reader.entry("icon")) else {
        return;
    };
    reader.parse_once(entry, "note", |reader| {
        let text = match proto::icon_url(icon) {
            Err(error) => {
                format!("the user page shows a symbol instead of this icon, because {error}")
            }
            Ok(_) if has_lost_last_line(reader, entry) => {
                "this icon is incomplete, because its last line is read as a key".to_owned()
            }
            Ok(_) => return,
        };
        let note = reader.problem(entry, text).with_code(Code::SettingIgnored);
        let remedy =
            "write the output of base64 -w0 FILE, for a PNG, JPEG or SVG file of up to 48 KB";
        reader.problems.push(note.with_remedy(remedy));
    });
}

/// Base64 can end with `=`, which makes the last of several lines look like a key without a value.
fn has_lost_last_line(reader: &SectionReader<'_>, icon: &Entry) -> bool {
    let mut following = reader.entries().skip_while(|entry| entry.line != icon.line);
    following.nth(1).is_some_and(|next| {
        ["", "="].contains(&next.value.as_str())
            && (next.key.len() + 1 + next.value.len()).is_multiple_of(4)
            && next.key.bytes().all(|byte| byte.is_ascii_alphanumeric())
            && !client_keys().any(|known| known == next.key)
    })
}

fn read_sshport(reader: &mut SectionReader<'_>, options: &[Arc<ClientOption>]) -> u16 {
    let Some(number) = options::number_of(options, "sshport") else {
        return DEFAULT_SSH_PORT;
    };
    match u16::try_from(number) {
        Ok(port @ 1..) => port,
        Ok(0) | Err(_) => {
            if let Some(entry) = reader.entry("sshport") {
                reader.error(entry, "this is not a port; write one from 1 to 65535");
            }
            DEFAULT_SSH_PORT
        }
    }
}

/// The value of the key `host`. Cheap to clone.
#[derive(Clone)]
pub(super) struct Hosts {
    pub(super) list: Arc<[ProfileHost]>,
    /// As sent to clients.
    pub(super) names: Arc<str>,
    pub(super) labels: Arc<[LabelCondition]>,
    pub(super) excluded: Arc<[(String, Selector)]>,
}

impl Hosts {
    pub(super) fn new(hosts: Vec<ProfileHost>, labels: Vec<LabelCondition>) -> Self {
        let names: Vec<&str> = hosts.iter().map(|host| host.name.as_str()).collect();
        Self {
            names: names.join(",").into(),
            list: hosts.into(),
            labels: labels.into(),
            excluded: Arc::default(),
        }
    }
}

/// Returns the hosts and labels of a profile. Invalid entries are skipped and reported.
fn read_hosts(reader: &mut SectionReader<'_>, entry: &Entry) -> Hosts {
    let mut hosts = Vec::new();
    let mut labels = Vec::new();
    let mut excluded = Vec::new();
    if entry.value == NOT_SET {
        return Hosts::new(hosts, labels);
    }
    for item in literal::list_items(&entry.value) {
        if let Some(rest) = item.strip_prefix('!') {
            match Selector::parse(rest.trim()) {
                Ok(selector) => excluded.push((item.clone(), selector)),
                // Without the entry, users would get servers that are not meant for them.
                Err(error) => reader.error(entry, format!("{error}; the profile is left out")),
            }
            continue;
        }
        if let Some(label) = item.strip_prefix('@') {
            match LabelCondition::parse(label) {
                Ok(label) => labels.push(label),
                Err(error) => reader.warning(entry, format!("{error}; this entry is left out")),
            }
            continue;
        }
        let (host, error) = ProfileHost::parse_or_name(&item);
        if let Some(error) = error {
            let effect = match &host {
                Some(host) => format!("clients get the name {}", host.name),
                None => "this host is left out".to_owned(),
            };
            reader.warning(entry, format!("{error}; {effect}"));
        }
        hosts.extend(host);
    }
    for host in &hosts {
        if host.is_unreachable_for_clients() {
            let address = host.target();
            let text =
                format!("X2Go Client can't connect to {address}; give a name or IPv4 address");
            reader.warning(entry, text);
        }
    }
    if excluded.len() > MAX_EXCLUDED {
        reader.error(
            entry,
            format!("more than {MAX_EXCLUDED} entries begin with !; use a label"),
        );
        excluded.clear();
    }
    hosts.retain(|host| !excluded.iter().any(|(_, it)| it.names(host)));
    if hosts.is_empty() && labels.is_empty() {
        let hint = if excluded.is_empty() {
            ""
        } else {
            "; name the others first, as in @all, !@class"
        };
        reader.warning(
            entry,
            format!("the profile has no host, so nobody can use it{hint}"),
        );
    }
    Hosts {
        excluded: excluded.into(),
        ..Hosts::new(hosts, labels)
    }
}

/// Each is compared with all servers.
const MAX_EXCLUDED: usize = 256;
/// The folders in which a command needs no path.
const SEARCH_PATH: [&str; 3] = ["/usr/local/bin/", "/usr/bin/", "/bin/"];
