//! All tests of this crate's outside, in one executable: each of its own would be linked with everything once more.
mod addresses;
mod agent;
mod corpus;
mod exam;
mod ground;
mod isolation;
mod lab;
mod names;
mod network;
#[path = "../../../fuzz/src/targets/question.rs"]
mod question;
mod registry;
mod routes;
mod services;
mod streams;
