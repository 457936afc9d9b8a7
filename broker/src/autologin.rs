//! Autologin: temporary SSH keys, so that users need not type their password again.
//!
//! The agent of the X2Go server adds a public key to a file of the user for some seconds. The
//! client has the private key. The key pair is its own, or one that the broker creates for this
//! login: ECDSA, which costs almost nothing, or RSA from a pool, for clients that need it.

pub(crate) mod methods;
mod missing;
mod pair;
mod plan;
mod pool;

pub use missing::MissingKeys;
pub(crate) use missing::NoKey;
pub(crate) use pair::ecdsa_key;
pub use pair::{KeyPair, PairError};
pub use plan::Plan;
pub use pool::{KEY_WAIT, KeyPairs, KeyPairsOwner, NoKeyPair};
