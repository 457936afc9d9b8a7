//! What hosts of 0.6.0 must still receive from the CA, although this version does not read it. Delete this module, and the field
//! that it fills, when [`runtime::OLDEST_MEMBER`] rises.

/// Without it, a broker could not be retired.
pub(crate) const LETS_ALL_ROLES_LEAVE: bool = true;
