//! Removes a request's token from the body of a refusal. A gateway may repeat the request's headers
//! there, and the body becomes an error, a log line or a gap of a recording.
use hyper::Response;
use hyper::http::Extensions;
use model::redaction::KnownCredentials;

/// The token with which a refused request was sent. It is an extension of the response.
#[derive(Clone)]
pub struct RefusedToken(KnownCredentials);

impl RefusedToken {
    /// `None` if the request had no token, or has succeeded.
    #[must_use]
    pub fn of(extensions: &Extensions) -> Option<Self> {
        extensions.get().cloned()
    }

    /// Returns the response's whole `body` without the token.
    #[must_use]
    pub fn redact(&self, body: &[u8]) -> Vec<u8> {
        self.0.redact(&String::from_utf8_lossy(body)).into()
    }
}

pub(crate) fn note_token<B>(response: &mut Response<B>, token: &str) {
    if response.status().is_success() || response.status().is_informational() {
        return;
    }
    let mut sent = KnownCredentials::new();
    sent.add(token);
    response.extensions_mut().insert(RefusedToken(sent));
}
