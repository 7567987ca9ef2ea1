//! The crate's integration tests, in one executable so that they are linked only once.
mod checkpoint;
mod golden;
mod history_index;
mod properties;
mod random_log;
mod splices;
mod time_jumps;
