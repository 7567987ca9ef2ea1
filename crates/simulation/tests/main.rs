//! All tests of this crate's outside, in one executable: each of its own would be linked with everything once more.
#[path = "../../node/tests/addresses.rs"]
mod addresses;
mod alike;
mod backup;
mod disks;
mod docs;
mod faults;
mod injected_bugs;
mod pod_network;
mod sweep;
mod whole;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
