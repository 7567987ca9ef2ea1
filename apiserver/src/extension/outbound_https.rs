//! An HTTPS client for token webhooks and OIDC issuers: JSON, limited in time and size. It reuses
//! connections, follows no redirects and trusts only the given CAs.
use crate::limits::{OUTBOUND_RESPONSE_BYTES_MAX, OUTBOUND_TIMEOUT};
use http_body_util::{BodyExt, Limited};
use https::{Identity, Tls, Trust};
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE};
use hyper::{Method, Request, Uri};
use serde_json::Value;
use std::error::Error;

pub struct HttpsClient(https::Client);

impl HttpsClient {
    /// Creates a client that trusts the CA certificates in `authorities` (PEM).
    ///
    /// # Errors
    /// If a certificate or the key is invalid.
    pub fn new(authorities: &[u8], identity: Option<Identity<'_>>) -> Result<Self, String> {
        let tls = Tls::new(Trust::Authorities(authorities), identity)
            .map_err(|error| error.to_string())?;
        Ok(Self(https::Client::new(tls.with_protocol("http/1.1"))))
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
    ) -> Result<Value, String> {
        let response = rt::timeout(OUTBOUND_TIMEOUT, self.exchange(url, body, bearer)).await;
        response
            .unwrap_or_else(|| Err("request timed out".into()))
            .map_err(|error| format!("{url}: {}", root_cause(&*error)))
    }

    async fn exchange(
        &self,
        url: &str,
        body: Option<&Value>,
        bearer: Option<&str>,
    ) -> Result<Value, Box<dyn Error + Send + Sync>> {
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

        let response = self.0.request(request).await?;
        let code = response.status();
        let body =
            Limited::new(response.into_body(), OUTBOUND_RESPONSE_BYTES_MAX).collect().await?;
        if !code.is_success() {
            return Err(format!("the server returned {code}").into());
        }
        serde_json::from_slice(&body.to_bytes())
            .map_err(|error| format!("the response is not valid JSON: {error}").into())
    }
}

/// hyper's errors name only the step that failed, such as "client error (Connect)".
pub(super) fn root_cause<'a>(error: &'a (dyn Error + 'static)) -> &'a (dyn Error + 'static) {
    error.source().map_or(error, root_cause)
}
