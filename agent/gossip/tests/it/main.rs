//! Tests of the gossip through its public interface, over both transports, also with hostile and
//! failing members.
#![expect(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "a test fails by panicking"
)]

mod cells;
mod certificates;
mod farm;
mod forge;
mod hostile;
mod memory;
mod seed_check;
mod suite;
