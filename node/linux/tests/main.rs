//! The crate's integration tests, in one executable so that they are linked only once.
#[path = "../../tests/addresses.rs"]
mod addresses;
mod agent;
mod cni;
mod corpus;
mod deep_trees;
mod dns;
#[path = "../../tests/dns_contract.rs"]
mod dns_contract;
#[path = "../../../tools/fuzz/src/targets/dns.rs"]
mod dns_fuzz_target;
mod forged_traffic;
mod gvisor;
mod images;
mod isolation;
mod kube_proxy;
mod nested_volumes;
mod network;
#[path = "../../tests/plugin_contract.rs"]
mod plugin_contract;
mod policies;
#[path = "../../tests/policy_contract.rs"]
mod policy_contract;
mod registry;
mod routes;
#[path = "../../tests/routes_contract.rs"]
mod routes_contract;
#[path = "../../tests/runtime_contract.rs"]
mod runtime_contract;
mod runtime_fixture;
mod runtime_streams;
mod runtimes;
#[path = "../../tests/service_contract.rs"]
mod service_contract;
mod services;
mod state_file;
#[path = "../../tests/state_file_contract.rs"]
mod state_file_contract;
mod streams;
mod test_network;
#[path = "../../tests/usage_contract.rs"]
mod usage_contract;
#[path = "../../tests/volume_contract.rs"]
mod volume_contract;
mod volume_plugins;
mod volumes;
