//! All tests of this crate's outside, in one executable: each of its own would be linked with everything once more.
mod backup;
mod bench;
#[allow(dead_code, reason = "the operator's client, of which a part is used")]
#[path = "../src/client.rs"]
mod client;
mod cluster;
mod crash;
mod disk;
mod door;
#[allow(dead_code, reason = "what the operator's client says; a part is used")]
#[path = "../src/failure.rs"]
mod failure;
mod helm;
mod hosts;
#[allow(dead_code, reason = "what the operator's client reads; a part is used")]
#[path = "../src/kubeconfig.rs"]
mod kubeconfig;
mod kubectl;
mod locate;
mod machines;
mod members;
mod network;
mod past;
mod real_faults;
mod storm;
mod story;
mod strangers;
mod tokens;
