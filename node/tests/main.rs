//! The crate's integration tests, in one executable so that they are linked only once.
mod addresses;
mod agent;
mod corpus;
mod dns;
mod dns_contract;
mod ingress;
mod ingress_contract;
mod isolation;
mod network;
#[path = "../../tools/fuzz/src/targets/question.rs"]
mod question;
mod registry;
mod routes;
mod routes_contract;
mod runtime_contract;
mod runtime_fixture;
mod runtimes;
mod service_contract;
mod services;
mod streams;
mod test_network;
mod usage_contract;
mod volume_contract;
mod volumes;
