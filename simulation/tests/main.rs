//! The crate's integration tests. They share one executable to save link time.
mod clusters;
mod dns;
mod file_names;
mod ingress;
mod injected_bugs;
mod pod_network;
mod policies;
mod recorder;
mod routes;
mod runtime;
mod services;
mod volumes;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
