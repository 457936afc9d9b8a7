//! The size of soak tests.

/// Returns `full` if `X2GOBROKER_FULL_SOAK` is set, as in the weekly run.
pub fn size<T>(usual: T, full: T) -> T {
    match std::env::var_os("X2GOBROKER_FULL_SOAK") {
        Some(_) => full,
        None => usual,
    }
}
