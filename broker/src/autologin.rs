//! Autologin: temporary SSH keys, so that users need not type their password again.
//!
//! The agent of the X2Go server adds a public key to a file of the user for some seconds. The
//! client has the private key. The key pair is its own, or one that the broker creates for this
//! login. X2Go Client 4.1.2 accepts only RSA keys, as PKCS#1 in PEM.

mod pair;
mod plan;
mod pool;

pub use pair::{KeyPair, PairError};
pub use plan::Plan;
pub use pool::{KEY_WAIT, KeyPairs, KeyPairsOwner, NoKeyPair};
