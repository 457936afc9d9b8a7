//! How a host gets its first certificates with a token.

mod certificates;
mod files;
mod request;

pub(crate) use certificates::{get_certificates, keep_certificates};
pub(crate) use files::MemberDir;
pub(crate) use request::{Temporary, one_connection, resolve, with_name};
