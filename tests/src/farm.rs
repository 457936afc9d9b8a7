//! Brokers and agents on the hosts of a lab, for the farm tests and the demo with desktops.

pub mod mesh;
pub mod site;
