//! The table of the fields of audit records. docs/reference.md is generated from it.

macro_rules! fields {
    ($(#[doc = $meaning:literal] $variant:ident = $key:literal in $records:literal;)+) => {
        /// A field of audit records. Scripts depend on its key and its meaning.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Field {
            $(#[doc = $meaning] $variant,)+
        }

        impl Field {
            pub const ALL: &[Self] = &[$(Self::$variant),+];

            pub fn key(self) -> &'static str {
                match self { $(Self::$variant => $key,)+ }
            }

            /// Returns the types of the records that can have this field, for the manual.
            pub fn records(self) -> &'static str {
                match self { $(Self::$variant => $records,)+ }
            }

            /// Returns a description for the manual, in Markdown.
            pub fn meaning(self) -> &'static str {
                match self { $(Self::$variant => $meaning.trim_start(),)+ }
            }
        }
    };
}

fields! {
    /// The account on the X2Go server. `null` if there is none.
    Account = "account" in "decision, session";
    /// The result: `granted`, `denied`, `failed`, `none` if the client hung up, or a description such as `profiles`, `server` or `no server takes the session`.
    Answer = "answer" in "authentication, decision";
    /// When the session was suspended or ended, in UTC.
    At = "at" in "session";
    /// The name of the broker configuration in `[brokers]`. Empty for the main configuration.
    Broker = "broker" in "authentication, decision";
    /// What decided: `password`, `single sign-on`, `AUTHID`, `preset AUTHID`, `the kernel` (over SSH) or `nothing`.
    By = "by" in "authentication";
    /// `operator`, `drain`, `limit`, `full-server`, `idle`, `user`, `take-over` or `crash`.
    Cause = "cause" in "session";
    /// The client's IP address. With `unknown_address`, the address of the host that passed the request on.
    Client = "client" in "authentication, decision";
    /// `xpra` if the xpra gateway wrote the record.
    Frontend = "frontend" in "authentication, decision";
    /// Whether a temporary key was installed for the client's SSH login.
    KeyGiven = "key_given" in "decision";
    /// The account on the X2Go server that the client asked for. `null` in the same cases as `user`.
    Login = "login" in "authentication, decision";
    /// The authentication mechanism, such as `pam`.
    Mechanism = "mechanism" in "authentication";
    /// The number of session profiles that were listed.
    NProfiles = "n_profiles" in "decision";
    /// The number of records that could not be written.
    NRecords = "n_records" in "lost";
    /// The name in the certificate of the operator who ran `end-logins`.
    Operator = "operator" in "decision";
    /// `suspended` or `ended`.
    Outcome = "outcome" in "session";
    /// The ID of the requested session profile.
    Profile = "profile" in "decision";
    /// The IDs of the first 20 session profiles that were listed.
    Profiles = "profiles" in "decision";
    /// The record type: `authentication`, `decision`, `session` or `lost`.
    Record = "record" in "all";
    /// The name of the broker host that wrote the record.
    Replica = "replica" in "all";
    /// The X2Go server. For `selectsession`, as `HOST:PORT`.
    Server = "server" in "decision, session";
    /// The session that was suspended, ended, or connected to with xpra.
    Session = "session" in "decision, session";
    /// The IDs of the sessions that were offered for resuming.
    Sessions = "sessions" in "decision";
    /// The request, such as `listsessions`, `selectsession`, `setpass`, `xpra` or `end logins`.
    Task = "task" in "decision";
    /// `browser` if the request is for a desktop in a browser.
    Through = "through" in "decision";
    /// When the record was written, in UTC.
    Time = "time" in "all";
    /// `true` if the client's address is unknown, as behind a proxy that is not trusted. Absent otherwise.
    UnknownAddress = "unknown_address" in "authentication, decision";
    /// The user name. `null` if it is missing or invalid. In a refusal, also `null` unless PAM has found an account with this name, or it has logged in since the broker started: it may be a password in the wrong field.
    User = "user" in "authentication, decision";
    /// The reason for a refusal, a failure, or the change of a session.
    Why = "why" in "authentication, decision, session";
}
