//! Finds the reason of a failed request among the layers of its error.
use crate::proxy::ProxyError;
use rustls::CertificateError;
use std::error::Error;
use std::io;

/// The innermost source of an error. The outer ones of hyper and tonic name no reason.
pub fn root_cause(error: &dyn Error) -> &dyn Error {
    error.source().map_or(error, |source| root_cause(source))
}

/// Returns whether a connection has failed because no trusted CA signed the server's certificate.
/// Only the caller knows where its user adds one.
pub fn is_unknown_authority(error: &(dyn Error + 'static)) -> bool {
    let unknown = rustls::Error::from(CertificateError::UnknownIssuer);
    causes(error).any(|cause| cause.downcast_ref() == Some(&unknown))
}

/// An error and all errors within it, also those that are part of a message and not a `source`.
pub(crate) fn causes<'a>(
    error: &'a (dyn Error + 'static),
) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    std::iter::successors(Some(error), |&error| {
        if let Some(ProxyError::Connection { cause, .. }) = error.downcast_ref() {
            return Some(cause);
        }
        match error.downcast_ref().and_then(io::Error::get_ref) {
            Some(wrapped) => Some(wrapped),
            None => error.source(),
        }
    })
}
