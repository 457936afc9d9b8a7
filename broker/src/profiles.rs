//! Session profiles from the configuration file.
//!
//! The set is immutable and parsed once. Invalid profiles are skipped and reported; they don't
//! affect the others.

mod acl_lines;
mod broker_keys;
mod browser;
mod file;
mod host;
mod idle_rules;
mod invalid;
mod key_types;
mod keys;
pub(crate) mod labelled;
mod literal;
mod name_lists;
mod open_access;
mod options;
mod preference;
mod profile;
mod qt;
mod query_mode;
pub mod reference;
mod section_reader;
mod selector;
mod timing;
mod unusable;
mod written;
mod zeroconf;

pub use browser::{BrowserExclusion, BrowserLogin, BrowserOptions};
pub use file::{MAX_ANSWER_BYTES, MAX_INHERITED_KEYS, SessionProfiles};
pub(crate) use host::HostKey;
pub use host::{DEFAULT_SSH_PORT, HostError, ProfileHost};
pub use key_types::client_keys;
pub use keys::{ProfileKeys, SshProxy};
pub use name_lists::{Home, NamesOfKey};
pub use options::OptionValue;
pub(crate) use preference::Preference;
pub use profile::SessionProfile;
pub use qt::PlainValues;
pub use query_mode::{AgentQueryMode, HostKeyPolicy};
pub(crate) use selector::Selector;
pub use zeroconf::zeroconf;

#[cfg(test)]
mod tests;
