//! All tests of this crate's outside, in one executable: each of its own would be linked with everything once more.
mod divergence;
mod net;
mod quorum;
mod retention;
