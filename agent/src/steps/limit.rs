//! How long a step may take.

use std::time::Duration;

/// Each step takes milliseconds, unless a disk or the name service hangs.
pub(super) const STEP_TIMEOUT: Duration = Duration::from_secs(3);
