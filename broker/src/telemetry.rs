//! What the broker records about its work: the log, the audit log and the metrics of requests.

pub mod audit;
pub mod log;
pub mod metrics;
pub(crate) mod recent;
pub mod typed_names;
