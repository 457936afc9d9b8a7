//! Brokers and agents on the hosts of a lab, for the farm tests and the demo with desktops.
#![expect(
    clippy::indexing_slicing,
    clippy::unwrap_used,
    reason = "a farm that can't be set up ends with the logs of its programs"
)]

pub mod mesh;
pub mod site;
