//! Domain types and messages that agents, brokers and operator tools share.
//!
//! External input is parsed into these types first, so that the rest of the code only handles
//! valid values: a [`Username`] is always a valid user name, a [`NodeId`] a valid host name.
//! The generated messages are in [`v1`]; the domain types convert from and to them. This crate
//! does no I/O, reads no clock and does not depend on chitchat.

mod advert;
mod authservice;
mod code;
mod codec;
mod demand;
mod desktop;
mod drain;
mod environment;
mod icon;
mod key_grant;
mod labels;
mod login_client;
mod login_proof;
pub mod logins;
mod node;
mod normal_form;
pub mod notice;
mod planned_drain;
pub mod policy;
mod problem;
mod profile;
mod prompt;
mod public_key;
mod reason;
#[cfg(test)]
mod released;
pub mod remedies;
pub mod screen;
mod secret;
mod session;
mod spelling;
pub mod sshd;
mod staff;
mod start;
mod step;
pub mod text;
mod tunnel;
pub mod usage;
mod user;
mod xpra_start;

pub use advert::{Advert, HostNames, MAX_ADVERT_BYTES};
pub use authservice::{
    AccountCheck, Dialogue, MAX_PAM_MESSAGE, MessageError, PamAnswer, PamFactor, PamPolicy,
    PamQuestion, PamRefusal, PamVerdict,
};
pub use code::{Code, Severity, UnknownCode};
pub use codec::Stored;
pub use demand::{
    Demand, EARLY_STAGES, FULL_MEMORY, GROWTH_TIME, MAX_DEMAND_PROFILES, MAX_MEASURED_USERS,
    MeanNeed, MeasuredUser, N_STAGES, ProfileDemand, Resources, SHORTAGE_TIME, Stage, robust_mean,
    stage_at,
};
pub use desktop::{Desktop, DesktopError, DesktopListing, MAX_DESKTOPS};
pub use drain::{
    AtDeadline, AtDeadlineError, Deadline, DeadlineError, Drain, DrainWireError,
    MAX_DRAIN_MESSAGE_BYTES,
};
pub use environment::DesktopEnvironment;
pub use icon::{IconError, icon_url};
pub use key_grant::{
    ADD_KEY_TIMEOUT, KEY_LIFE, KeyFile, KeyFileError, KeyGrant, KeyOutcome, MAX_KEY_LIFE,
};
pub use labels::{LabelCondition, LabelError, Labels};
pub use login_client::LoginClient;
pub use login_proof::{LoginFacts, LoginProof, MAX_SKEW, SecretDigest};
pub use node::{
    Counts, Generation, Load, NodeId, NodeIdError, NodeState, RESERVATION_LIFE, Readiness,
    Revision, Version, WireError,
};
pub use normal_form::{has_normal_form, is_same_in_any_case, normal_form};
pub use planned_drain::{DrainCall, DrainOrder, PlannedDrain};
pub use problem::{Findings, Problem, Subject};
pub use profile::{SessionProfileId, SessionProfileIdError};
pub use prompt::{MAX_PROMPTS, Prompt, PromptKind};
pub use public_key::{PublicKey, PublicKeyError};
pub use reason::{controls_display, reason_line};
pub use secret::Secret;
pub use session::{
    Client, RecordError, Session, SessionId, SessionIdError, SessionKind, SessionRecord,
    SessionState, program_name,
};
pub use spelling::spellings_of;
pub use staff::{Permission, StaffRole};
pub use start::{
    AttemptStage, Elsewhere, FailedStart, MAX_FAILED_STARTS, MAX_WORKING_PROFILES, START_SETTLED,
    StartReport,
};
pub use step::{Outcome, ReportedStep, Step, StepResult};
pub use text::Text;
pub use tunnel::{ANY_DISPLAY, MAX_TUNNEL_MESSAGE, TUNNEL_PROOF_LIFE, gateway_audience};
pub use user::{BrokerUser, Username, UsernameError, is_same_user, split_domain};

/// The limits of size that the manual lists.
pub mod limits {
    pub use crate::labels::{MAX_LABELS, MAX_WORD_BYTES as MAX_LABEL_BYTES};
    pub use crate::node::MAX_NAME_BYTES as MAX_HOST_NAME_BYTES;
    pub use crate::profile::MAX_BYTES as MAX_PROFILE_ID_BYTES;
    pub use crate::reason::MAX_REASON_CHARS;
    pub use crate::user::MAX_BYTES as MAX_USER_NAME_BYTES;
}

pub use generated::broker::v1;
pub use generated::operator::v1 as operator;

#[allow(
    clippy::all,
    clippy::restriction,
    clippy::pedantic,
    clippy::nursery,
    missing_debug_implementations,
    unreachable_pub,
    unused_qualifications,
    reason = "generated code"
)]
mod generated {
    // The same modules as the packages in the `.proto` files, because generated code refers to them.
    pub mod broker {
        /// The messages and services of the mesh, version 1.
        pub mod v1 {
            tonic::include_proto!("x2go.broker.v1");
        }
    }
    pub mod operator {
        /// The messages of the replicas' service for operators.
        pub mod v1 {
            tonic::include_proto!("x2go.operator.v1");
        }
    }
}
