//! Connections that continue with another protocol after an HTTP request.

use futures_util::future::BoxFuture;
use tokio::sync::mpsc;

/// A request extension with which a handler takes over the connection. The work runs in the connection's task, so it
/// counts for the limits on connections, and ends when the replica stops. A new connection can replace it
/// unless the work marks it as processing.
#[derive(Clone, Debug)]
pub struct Upgrade(mpsc::Sender<BoxFuture<'static, ()>>);

impl Upgrade {
    pub(super) fn new() -> (Self, mpsc::Receiver<BoxFuture<'static, ()>>) {
        let (sender, receiver) = mpsc::channel(1);
        (Self(sender), receiver)
    }

    /// Runs `work` after the response.
    pub(crate) fn continue_with(&self, work: impl Future<Output = ()> + Send + 'static) {
        let _connection_has_ended = self.0.try_send(Box::pin(work));
    }
}
