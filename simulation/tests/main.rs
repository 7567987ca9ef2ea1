//! The crate's integration tests. They share one executable to save link time.
#[path = "../../node/tests/addresses.rs"]
mod addresses;
mod clusters;
mod dns;
#[path = "../../node/tests/dns_contract.rs"]
mod dns_contract;
mod docs;
mod file_names;
mod ingress;
#[path = "../../node/ingress/tests/ingress_contract.rs"]
mod ingress_contract;
#[path = "../../node/tests/plugin_contract.rs"]
mod plugin_contract;
mod pod_network;
mod policies;
#[path = "../../node/tests/policy_contract.rs"]
mod policy_contract;
mod routes;
#[path = "../../node/tests/routes_contract.rs"]
mod routes_contract;
mod runtime;
#[path = "../../node/tests/runtime_contract.rs"]
mod runtime_contract;
#[path = "../../node/tests/service_contract.rs"]
mod service_contract;
mod services;
#[path = "../../node/tests/volume_contract.rs"]
mod volume_contract;
mod volumes;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
