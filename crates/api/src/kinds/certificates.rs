//! Kinds of the API group `certificates`.
pub(crate) mod certificate_signing_request;
