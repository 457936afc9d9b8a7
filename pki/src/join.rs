//! How a host gets its first certificates with a token.

mod certificates;
mod files;
mod request;

pub use certificates::{get_certificates, keep_certificates};
pub use files::MemberDir;
pub use request::Temporary;
pub(crate) use request::{one_connection, resolve, with_name};
