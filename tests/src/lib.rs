//! Test harness: runs and controls the real programs for tests, benches and the demo.
//!
//! * [`wait`]: polling with a time limit and a status text; [`soak`]: the size of soak tests;
//! * [`left_out`]: tests that this machine can't run;
//! * [`process`]: child processes that are killed with their owner; [`binaries`]: paths of the
//!   programs under test;
//! * [`site`]: a farm of these programs on the loopback interface; [`config`]: their configuration files;
//! * [`session_db`] and [`postgres`]: session databases with x2goserver's schema; [`session_process`]:
//!   processes for their sessions;
//! * [`http`] and [`plain`]: a small blocking HTTP client and a parser for `/plain/` answers;
//! * [`mod@bench`]: shared code of the benches that run whole programs;
//! * [`lab`]: a farm of hosts in Linux namespaces, with sshd, x2goserver and x2goclient; [`farm`]: our programs
//!   on these hosts;
//! * [`demo`]: the demo, see `cargo xtask demo`.
//!
//! The harness never replaces x2gobroker's own programs with mocks. Simulated peers use the real
//! protocols and file formats. Most code is blocking, which keeps tests easy to read.

pub mod bench;
pub mod binaries;
pub mod config;
pub mod demo;
pub mod farm;
pub mod faults;
pub mod http;
pub mod lab;
pub mod left_out;
pub mod plain;
pub mod postgres;
pub mod process;
pub mod session_db;
pub mod session_process;
pub mod site;
pub mod soak;
pub mod wait;
