//! SHA-256 digests.

/// Returns the first `N` bytes of the digest, which has 32.
pub fn sha256<const N: usize>(bytes: &[u8]) -> [u8; N] {
    const { assert!(N <= ring::digest::SHA256_OUTPUT_LEN) };
    let digest = ring::digest::digest(&ring::digest::SHA256, bytes);
    // Never the default, since the digest is long enough.
    digest.as_ref().first_chunk().copied().unwrap_or([0; N])
}
