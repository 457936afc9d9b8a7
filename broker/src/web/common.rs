//! What the pages for browsers share: the login, styles, and the protection against other web sites.

mod language;
mod login;
mod modules;
mod prompts;
mod protection;
mod render;
mod socket;

pub use language::Language;
pub(super) use login::{
    LoginPage, credentials_of, expired, is_encrypted, login_scripts, login_socket, unchecked,
    without_socket,
};
pub(super) use modules::join_modules;
pub(super) use protection::{is_from_other_site, policy_for_inline_script, protect};
pub(super) use render::{cookie_value, cookies, render};
pub use socket::OtherSession;
pub(super) use socket::{BrowserSocket, Disconnected, NextAction, ServerMessage, StuckSession};

pub(super) const STYLE: &str = include_str!("../../static/style.css");
