//! The read path: get, list and watch.
//!
//! Each read takes the same steps. It chooses a view (`state::consistency`), selects objects from
//! it (`selection`), opens Secrets and converts versions where that is needed, and encodes the
//! result. A view is immutable, so a read is consistent however long it takes, and blocks no write.
//!
//! No handler here has to ask a majority for a current view. `filters::confirmation` has already
//! made the member's view as new as the request needs.
pub mod get;
pub mod list;
pub mod selection;
pub mod watch;
