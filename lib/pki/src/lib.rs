//! The cluster's certificate authority: certificates and their renewal, rotation, join tokens, and
//! Kubernetes' signers of certificate requests. It opens no file or socket.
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
