//! What the broker records about its work: the log, the audit log, the history and the metrics of requests.

pub mod audit;
pub mod history;
pub mod log;
pub mod metrics;
pub(crate) mod outcomes;
pub(crate) mod recent;
pub mod typed_names;
