//! Shared code of the benches.
//!
//! * [`performance_targets`]: comparison of measured values with their targets, and the exit code;
//! * [`farm`]: replicas and agents as real processes;
//! * [`pam`]: accounts with passwords, and brokers that check them;
//! * [`load`] and [`https`]: clients with keep-alive HTTPS connections;
//! * [`bare`]: a minimal HTTPS server to compare with;
//! * [`simulated_agents`]: hundreds of X2Go servers, simulated in the process of the bench.

pub mod bare;
pub mod farm;
pub mod https;
pub mod load;
pub mod pam;
pub mod performance_targets;
pub mod simulated_agents;

/// Typical options of a desktop profile.
pub const DESKTOP_OPTIONS: &str = "\
command=XFCE
rootless=false
fullscreen=true
geometry=1024x768
speed=2
pack=16m-jpeg
quality=9
sound=true
soundsystem=pulse
print=true
fstunnel=true
";
