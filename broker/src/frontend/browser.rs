//! What the pages for browsers share: the login, styles, and the protection against other web sites.

mod login;
mod protection;
mod render;

pub(super) use login::{LoginPage, credentials_of, is_encrypted};
pub(super) use protection::protect;
pub(super) use render::{cookie_value, render};

pub(super) const STYLE: &str = include_str!("../../templates/style.css");
