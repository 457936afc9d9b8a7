//! Access control: ACLs of session profiles, and the users and groups that they name.

pub mod accounts;
pub mod acl;
pub mod ended_logins;
mod group_name;
pub mod groups;
mod name_service;
pub mod names;
pub mod system;

pub use group_name::{GroupName, GroupNameError};
pub use name_service::LookupError;
