//! The cluster's certificate authority: certificates and their renewal, rotation, join tokens, and
//! Kubernetes' signers of certificate requests. It opens no file or socket.
#![cfg_attr(not(test), warn(clippy::let_underscore_must_use, clippy::unused_result_ok))]
pub mod authority;
pub mod csr_signers;
pub mod error;
pub mod front_proxy;
pub mod limits;
pub mod renewal;
pub mod reset_secret;
mod rotation;
pub mod sealing;
pub mod subject;
pub mod token;
mod x509_name;
