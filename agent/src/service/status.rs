//! Maps the errors of all handlers to gRPC status codes.

use proto::{DeadlineError, DrainWireError, NodeId, NodeIdError, SessionIdError, UsernameError};
use tonic::{Code, Status};

use crate::access::authorise::Denied;
use crate::access::login_proof::ProofError;
use crate::operations::OperationError;
use crate::queue::QueueFull;
use crate::rules::policies::PolicyError;
use crate::shim_client::ShimError;

/// Why a request failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum ServiceError {
    #[error(transparent)]
    Denied(#[from] Denied),
    #[error(transparent)]
    Proof(#[from] ProofError),
    #[error("invalid user: {0}")]
    User(#[from] UsernameError),
    #[error("invalid node: {0}")]
    Node(#[from] NodeIdError),
    #[error("invalid session: {0}")]
    Session(#[from] SessionIdError),
    #[error("the request is for another node; this is {here}")]
    WrongNode { here: NodeId },
    #[error(transparent)]
    Drain(#[from] DrainWireError),
    #[error("{source}: the time on this server is {now}")]
    Deadline { source: DeadlineError, now: String },
    #[error(transparent)]
    Policy(#[from] PolicyError),
    #[error("the message is empty, or is not one line of at most 500 bytes")]
    Message,
    #[error(transparent)]
    Operation(#[from] OperationError),
    #[error("too many Watch streams are open")]
    TooManyWatches,
    #[error(transparent)]
    Queue(#[from] QueueFull),
    #[error("the agent is stopping")]
    Stopping,
    #[error("the agent can't save the drain, see its log")]
    DrainNotSaved,
    #[error("this agent does not know that order; update it")]
    UnknownAct,
    #[error("{0:#}")]
    Usage(anyhow::Error),
}

impl From<ServiceError> for Status {
    fn from(error: ServiceError) -> Self {
        let code = match &error {
            ServiceError::Denied(Denied::NoCertificate) => Code::Unauthenticated,
            ServiceError::Denied(Denied::Role { .. })
            | ServiceError::Proof(_)
            | ServiceError::Policy(_) => Code::PermissionDenied,
            ServiceError::User(_)
            | ServiceError::Node(_)
            | ServiceError::Session(_)
            | ServiceError::Drain(_)
            | ServiceError::Deadline { .. }
            | ServiceError::Message => Code::InvalidArgument,
            ServiceError::WrongNode { .. } => Code::FailedPrecondition,
            ServiceError::Operation(error) => operation_code(error),
            ServiceError::TooManyWatches | ServiceError::Queue(_) => Code::ResourceExhausted,
            ServiceError::UnknownAct => Code::Unimplemented,
            ServiceError::Stopping => Code::Unavailable,
            ServiceError::DrainNotSaved | ServiceError::Usage(_) => Code::Internal,
        };
        Self::new(code, error.to_string())
    }
}

fn operation_code(error: &OperationError) -> Code {
    match error {
        OperationError::NoSuchSession { .. } => Code::NotFound,
        OperationError::Ended { .. } => Code::FailedPrecondition,
        OperationError::Timeout { .. } => Code::DeadlineExceeded,
        OperationError::Failed(error) => shim_code(error),
    }
}

fn shim_code(error: &ShimError) -> Code {
    match error {
        ShimError::Busy | ShimError::Unfinished | ShimError::AlreadyRunning => {
            Code::ResourceExhausted
        }
        ShimError::TimedOut => Code::DeadlineExceeded,
        // Its effect is unknown.
        ShimError::InvalidAnswer => Code::Aborted,
        ShimError::Start(_) | ShimError::Socket(_) | ShimError::Failed { .. } => Code::Internal,
        ShimError::Stopping => Code::Unavailable,
    }
}
