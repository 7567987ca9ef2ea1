//! Plans transactions: `apply`, `undo` and `restore`. A plan lists whole objects, which the API
//! server passes through authorization, admission and quotas, and writes as one command.
mod access;
mod conflicts;
pub(crate) mod helm;
mod kinds;
pub mod kubectl;
pub mod messages;
pub mod plan;
pub mod restore;
mod reversal;
mod revival;
mod secrets;
mod selection;
mod version;
mod volumes;

pub use conflicts::of_apply as conflicts_of_apply;
pub(crate) use kinds::{gitops_tool, is_derived, is_initial};
pub use kinds::{gives_access, needs_token};
pub(crate) use reversal::LAST_APPLIED;
pub use reversal::plan;
pub use selection::Caller;
pub(crate) use selection::{can_be_undone, operation_around};
