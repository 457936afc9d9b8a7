//! The changes that make a host an X2Go server of a farm, and that undo this. See [`provision`].

mod key_command;
mod leave;
mod package;
mod server;
mod sshd;
pub(crate) mod tuning;

pub(crate) use leave::leave;
pub(crate) use package::{PackageEvent, handle_package_event};
pub(crate) use server::{PROGRAM, follow_sshd, plan_key_command, plan_part, plan_sshd};
