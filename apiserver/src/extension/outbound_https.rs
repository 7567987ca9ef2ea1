//! An HTTPS client for token webhooks and OIDC issuers: JSON, limited in time and size. It reuses
//! connections, follows no redirects and trusts only the given CAs.
use crate::limits::{OUTBOUND_ANSWERS_BYTES_MAX, OUTBOUND_RESPONSE_BYTES_MAX, OUTBOUND_TIMEOUT};
use https::body::{Budget, pieces};
use https::{Identity, Tls, TlsError, Trust, root_cause};
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE};
use hyper::{Method, Request, Uri};
use model::redaction::redact_url;
use serde_json::Value;
use std::error::Error;

pub struct HttpsClient {
    client: https::Client,
    /// Each client calls a single server, so its budget has a single holder.
    answers: Budget<()>,
}

/// Why an issuer or a token webhook has given no usable answer. A TokenReview returns the text
/// to its caller, and a URL may have the member's credentials.
#[derive(Debug, thiserror::Error)]
pub enum FetchError {
    #[error("{}: {}", redact_url(url), root_cause(&**source))]
    Request { url: String, source: Box<dyn Error + Send + Sync> },
    #[error("{}: the response is not valid JSON: {source}", redact_url(url))]
    Json { url: String, source: serde_json::Error },
    #[error("{}: the discovery document belongs to another issuer: {issuer}", redact_url(url))]
    OtherIssuer { url: String, issuer: Value },
    #[error("{}: the discovery document has no jwks_uri", redact_url(url))]
    NoKeys { url: String },
}

impl HttpsClient {
    /// Creates a client that trusts the CA certificates in `authorities` (PEM), or else those of
    /// the machine.
    ///
    /// # Errors
    /// If a certificate or the key is invalid.
    pub fn new(
        authorities: Option<&[u8]>,
        identity: Option<Identity<'_>>,
    ) -> Result<Self, TlsError> {
        let tls = Tls::new(authorities.map_or(Trust::Machine, Trust::Authorities), identity)?;
        let client = https::Client::new(tls.with_protocol("http/1.1"));
        Ok(Self { client, answers: Budget::new(OUTBOUND_ANSWERS_BYTES_MAX) })
    }

    /// Sends a POST with `body`, or a GET without one, and returns the JSON response.
    ///
    /// # Errors
    /// On connection failure, timeout, a status other than 2xx, or invalid JSON.
    pub async fn request_json(
        &self,
        url: &str,
        body: Option<&Value>,
        bearer: Option<&str>,
    ) -> Result<Value, FetchError> {
        let response = rt::timeout(OUTBOUND_TIMEOUT, self.exchange(url, body, bearer)).await;
        let bytes = response
            .unwrap_or_else(|| Err("request timed out".into()))
            .map_err(|error| FetchError::Request { url: url.into(), source: error })?;
        model::json::memory::parse(&bytes)
            .map_err(|source| FetchError::Json { url: url.into(), source })
    }

    async fn exchange(
        &self,
        url: &str,
        body: Option<&Value>,
        bearer: Option<&str>,
    ) -> Result<bytes::Bytes, Box<dyn Error + Send + Sync>> {
        let uri: Uri = url.parse()?;
        if uri.scheme_str() != Some("https") {
            return Err("the URL must begin with https://".into());
        }
        let mut request = Request::builder()
            .method(if body.is_some() { Method::POST } else { Method::GET })
            .uri(uri)
            .header(ACCEPT, "application/json")
            .header(CONTENT_TYPE, "application/json");
        if let Some(bearer) = bearer {
            request = request.header(AUTHORIZATION, format!("Bearer {bearer}"));
        }
        let request = request.body(body.map(Value::to_string).unwrap_or_default().into())?;

        let response = self.client.request(request).await?;
        let code = response.status();
        let share = self.answers.share(());
        let body = share.read(pieces(response.into_body()), OUTBOUND_RESPONSE_BYTES_MAX).await?;
        if !code.is_success() {
            return Err(format!("the server returned {code}").into());
        }
        Ok(body)
    }
}
