//! Request parsing and access rules of the setuid program.
//!
//! `x2gobroker-agent` is the one program of this project that is installed setuid root
//! (4750, `root:x2gobroker`). Its command line is that of x2gobroker 0.0.4.3:
//! `x2gobroker-agent USER TASK [ARGS]`. This library holds the pure functions, which make no
//! system calls:
//!
//! * [`request`] parses argv, or the command of an SSH client, into a [`Request`] with validated
//!   operands. The agent and the fuzz target use it, too.
//! * [`installation`], [`caller`] and [`target`] check the installation, the caller and the target
//!   account.
//! * [`location`] and [`authorized_keys`] compute the path of the key file and its new text.
//! * [`xpra`] computes the arguments and sockets of an xpra session.
//! * [`answer`] formats the output of the tasks.
//!
//! `main.rs` makes the system calls and documents their order.
//!
//! The program deliberately uses no shell, sudo, configuration file, logging or threads, and no
//! dependencies but nix and libc. Of the environment it reads only `SSH_ORIGINAL_COMMAND`.

#![forbid(unsafe_code)]

pub mod answer;
pub mod authorized_keys;
pub mod caller;
pub mod error;
pub mod folder_state;
pub mod installation;
pub mod location;
pub mod request;
pub mod target;
pub mod xpra;

pub use error::Refusal;
pub use request::Request;
