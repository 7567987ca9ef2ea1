//! The integration tests of this crate, in one executable to save link time.
mod addresses;
mod aggregation;
mod asof;
mod authority;
mod backup;
mod bench;
mod changes;
#[allow(dead_code, reason = "the tests use only a part of this module")]
#[path = "../src/client.rs"]
mod client;
mod cloud;
mod cluster;
mod command_line;
mod console;
mod conversion;
mod crash;
mod disk;
#[path = "../src/escape.rs"]
mod escape;
#[allow(dead_code, reason = "the tests use only a part of this module")]
#[path = "../src/failure.rs"]
mod failure;
mod fork;
mod helm;
mod hosts;
mod ingress;
mod invalid_input;
#[allow(dead_code, reason = "the tests use only a part of this module")]
#[path = "../src/kubeconfig.rs"]
mod kubeconfig;
mod kubectl;
mod kubelet_port;
mod locate;
mod machines;
mod members;
mod monitoring;
mod network;
mod parts;
mod pressure;
mod random_kills;
mod readme_tour;
mod real_faults;
mod recovery;
mod runtime_classes;
mod secrets;
mod space;
mod tokens;
mod undo;
mod upgrade;
mod volumes;
mod why;
