//! All tests of this crate's outside, in one executable: each of its own would be linked with everything once more.
mod decide;
mod nodes;
mod quorum;
