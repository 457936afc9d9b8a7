//! Formats an error and its sources in one line.

use std::error::Error;

/// Marks the reason why a call had no connection. The errors around it, such as "transport error", add
/// nothing to this reason.
#[derive(Debug, thiserror::Error)]
#[error("no connection")]
pub struct NoConnection(#[source] pub Box<dyn Error + Send + Sync>);

/// Joins the messages of `error` and of its sources with colons. If a gRPC call had no connection, only the
/// reasons for that follow the first message.
pub fn chain_text(error: &dyn Error) -> String {
    let mut text = error.to_string();
    let mut next = error.source();
    while let Some(cause) = next {
        let cause = why_no_connection(cause).unwrap_or(cause);
        text = format!("{text}: {cause}");
        next = cause.source();
    }
    text
}

/// Returns the source of the [`NoConnection`] in the chain of `error`.
fn why_no_connection<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a (dyn Error + 'static)> {
    std::iter::successors(Some(error), |&cause| cause.source())
        .find(|cause| cause.is::<NoConnection>())
        .and_then(Error::source)
}

#[cfg(test)]
mod tests {
    use std::io;

    use super::{NoConnection, chain_text};

    #[derive(Debug, thiserror::Error)]
    #[error("{0}")]
    struct Around(
        &'static str,
        #[source] Box<dyn std::error::Error + Send + Sync>,
    );

    #[test]
    fn only_the_reason_of_a_missing_connection_follows_the_first_text() {
        let refused = || Box::new(io::Error::other("refused"));
        let plain = Around(
            "call failed",
            Box::new(Around("transport error", refused())),
        );
        assert_eq!(chain_text(&plain), "call failed: transport error: refused");
        let no_connection = Box::new(NoConnection(refused()));
        let marked = Around(
            "call failed",
            Box::new(Around("transport error", no_connection)),
        );
        assert_eq!(chain_text(&marked), "call failed: refused");
    }
}
