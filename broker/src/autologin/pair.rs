//! A key pair for one login, in the forms that sshd and X2Go Client read.

use aws_lc_rs::encoding::{AsBigEndian as _, AsDer, Pkcs8V1Der};
use aws_lc_rs::rsa::{self, KeySize};
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair as _};
use pkcs8::PrivateKeyInfoRef;
use proto::{PublicKey, Secret};
use ring::rsa::PublicKeyComponents;
use ring::signature::RsaKeyPair;
use ssh_key::private::{EcdsaKeypair, KeypairData};
use ssh_key::public::{KeyData, RsaPublicKey};
use ssh_key::sec1::EncodedPoint;
use ssh_key::{LineEnding, Mpint, PrivateKey};

/// A key pair for a single login.
#[derive(Debug)]
pub struct KeyPair {
    /// The public key for the server: its type and the data.
    pub public: PublicKey,
    /// The private key for the client, between the marker lines of an RSA key. It ends with a line break.
    pub private: Secret,
}

/// The cryptographic library failed.
#[derive(Debug, thiserror::Error)]
#[error("no key pair could be created")]
pub struct PairError;

impl KeyPair {
    /// Creates an RSA pair that sshd also accepts with `RequiredRSASize 3072`. The private key is PKCS#1 in PEM.
    /// Takes 0.4 s of CPU time, so call it on a blocking thread.
    pub fn generate_rsa() -> Result<Self, PairError> {
        let pair = rsa::KeyPair::generate(KeySize::Rsa3072).or(Err(PairError))?;
        let pkcs8: Pkcs8V1Der<'_> = pair.as_der().or(Err(PairError))?;
        let info = PrivateKeyInfoRef::try_from(pkcs8.as_ref()).or(Err(PairError))?;
        let pkcs1 = info.private_key.as_bytes();
        let key = RsaKeyPair::from_der(pkcs1).or(Err(PairError))?;
        let PublicKeyComponents::<Vec<u8>> { e, n } = key.public().into();
        let [e, n] = [e, n].map(|number| Mpint::from_bytes(&number).or(Err(PairError)));
        let public = RsaPublicKey::new(e?, n?).or(Err(PairError))?;
        let pem = pem_rfc7468::encode_string("RSA PRIVATE KEY", LineEnding::LF, pkcs1);
        Ok(Self {
            public: public_key(public.into())?,
            private: Secret::new(pem.or(Err(PairError))?),
        })
    }

    /// Creates an ECDSA P-256 pair, which takes about 0.1 ms.
    ///
    /// The private key is a complete OpenSSH key between the marker lines of an RSA key. X2Go Client 4.1.2.2 looks
    /// only for those lines, and saves them with their content. libssh 0.9.1 or later then finds the OpenSSH key
    /// anywhere in that file.
    pub fn generate_ecdsa() -> Result<Self, PairError> {
        let key = ecdsa_key()?;
        let openssh = key.to_openssh(LineEnding::LF).or(Err(PairError))?;
        Ok(Self {
            public: public_key(key.public_key().key_data().clone())?,
            // Allocates once. A growing string would leave copies of the key in memory.
            private: Secret::new([BEGIN, &openssh, END].concat()),
        })
    }

    /// Creates an ECDSA P-256 pair for OpenSSH's client, which accepts no other marker lines around the private key.
    pub fn generate_for_openssh() -> Result<Self, PairError> {
        let key = ecdsa_key()?;
        let openssh = key.to_openssh(LineEnding::LF).or(Err(PairError))?;
        Ok(Self {
            public: public_key(key.public_key().key_data().clone())?,
            private: Secret::new(openssh.to_string()),
        })
    }
}

/// Creates an ECDSA key on the curve P-256.
pub(crate) fn ecdsa_key() -> Result<PrivateKey, PairError> {
    let pair = EcdsaKeyPair::generate(&ECDSA_P256_SHA256_FIXED_SIGNING).or(Err(PairError))?;
    let scalar = pair.private_key().as_be_bytes().or(Err(PairError))?;
    let scalar: [u8; 32] = scalar.as_ref().try_into().or(Err(PairError))?;
    let data = KeypairData::Ecdsa(EcdsaKeypair::NistP256 {
        public: EncodedPoint::from_bytes(pair.public_key()).or(Err(PairError))?,
        private: scalar.into(),
    });
    PrivateKey::new(data, "").or(Err(PairError))
}

fn public_key(data: KeyData) -> Result<PublicKey, PairError> {
    let line = ssh_key::PublicKey::from(data).to_openssh();
    PublicKey::parse(&line.or(Err(PairError))?).or(Err(PairError))
}

const BEGIN: &str = "-----BEGIN RSA PRIVATE KEY-----\n";
const END: &str = "-----END RSA PRIVATE KEY-----\n";

#[cfg(test)]
mod tests {
    use base64::Engine as _;
    use base64::engine::general_purpose::STANDARD;

    use super::*;

    /// Returns the text between the marker lines of an RSA key.
    fn body(pair: &KeyPair) -> &str {
        let pem = pair.private.expose();
        pem.strip_prefix(BEGIN).unwrap().strip_suffix(END).unwrap()
    }

    #[test]
    fn rsa_keys_belong_together_and_have_the_recorded_format() {
        let pair = KeyPair::generate_rsa().unwrap();
        let der = STANDARD.decode(body(&pair).replace('\n', "")).unwrap();
        // ring accepts only a plain RSAPrivateKey with two primes, and checks it.
        let key = RsaKeyPair::from_der(&der).unwrap();
        let public = PublicKeyComponents::<Vec<u8>>::from(key.public());
        let data = pair.public.as_str().strip_prefix("ssh-rsa ").unwrap();
        let blob = STANDARD.decode(data).unwrap();
        assert_eq!(public.n.len(), 384);
        assert!(blob.starts_with(b"\0\0\0\x07ssh-rsa\0\0\0\x03\x01\0\x01\0\0\x01\x81\0"));
        assert!(blob.ends_with(&public.n));
        // As in golden/ssh-auto-select, no line is longer than 64.
        let lines: Vec<&str> = pair.private.expose().lines().collect();
        assert!(lines.len() == 39 || lines.len() == 40, "{}", lines.len());
        let body = &lines[1..lines.len() - 2];
        assert!(body.iter().all(|line| line.len() == 64));
    }

    #[test]
    fn ecdsa_keys_belong_together_and_are_in_openssh_format() {
        // One private key in 256 begins with a zero byte.
        for _ in 0..2000 {
            let pair = KeyPair::generate_ecdsa().unwrap();
            let key = PrivateKey::from_openssh(body(&pair)).unwrap();
            assert_eq!(key.public_key().to_openssh().unwrap(), pair.public.as_str());
            assert!(pair.public.as_str().starts_with("ecdsa-sha2-nistp256 "));
            let data = key.key_data().ecdsa().unwrap();
            EcdsaKeyPair::from_private_key_and_public_key(
                &ECDSA_P256_SHA256_FIXED_SIGNING,
                data.private_key_bytes(),
                data.public_key_bytes(),
            )
            .unwrap();
        }
    }

    #[test]
    fn pairs_are_unique_and_not_shown_by_debug() {
        for generate in [KeyPair::generate_rsa, KeyPair::generate_ecdsa] {
            let (one, other) = (generate().unwrap(), generate().unwrap());
            assert_ne!(one.public, other.public);
            assert_ne!(one.private, other.private);
            assert!(!format!("{one:?}").contains("PRIVATE"));
        }
    }
}
