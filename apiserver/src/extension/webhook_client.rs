//! Posts reviews to the server of a `clientConfig`, for admission and conversion webhooks
//! (Kubernetes' `util/webhook/client.go`).
use super::client::{
    Address, CallError, ExtensionClient, ExtensionRequest, ExtensionResponse, Server, Trust,
};
use crate::http::request::JSON;
use crate::limits::{WEBHOOK_ERROR_BYTES_MAX, WEBHOOK_REDIRECTS_MAX};
use api::admission::webhook::{self, ClientConfig};
use api::typed::admissionregistration_v1::WebhookClientConfig;
use bytes::Bytes;
use https::body::Budget;
use hyper::header::{ACCEPT, CONTENT_TYPE, HeaderValue, LOCATION, USER_AGENT};
use hyper::{HeaderMap, Method, StatusCode, Uri};
use model::json::memory;
use model::limits::DECODED_DOCUMENT_BYTES_MAX;
use serde_json::Value;
use std::time::Duration;

const HTTPS_PORT: u16 = 443;

/// A parsed `WebhookClientConfig`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WebhookClient {
    pub server: Server,
    pub path: String,
}

/// Why a webhook did not answer with success.
#[derive(Debug, thiserror::Error)]
pub enum PostError {
    #[error(transparent)]
    Client(#[from] CallError),
    #[error("too many requests are waiting for this webhook")]
    Overloaded,
    #[error("Post {url:?}: {source}")]
    Call { url: String, source: CallError },
    /// `body` is cut to `WEBHOOK_ERROR_BYTES_MAX`.
    #[error("the server responded with the status code {}: {body:?}", code.as_u16())]
    Status { code: StatusCode, body: String },
}

impl WebhookClient {
    /// Parses the `clientConfig` of a webhook configuration or of a CustomResourceDefinition.
    ///
    /// # Errors
    /// If the URL is invalid.
    pub fn new(client_config: &Value) -> Result<Self, CallError> {
        Self::of(&ClientConfig::new(WebhookClientConfig::new(client_config)))
    }

    /// Reads where a webhook is, and which CAs it has.
    ///
    /// # Errors
    /// If the URL is invalid.
    pub fn of(config: &ClientConfig) -> Result<Self, CallError> {
        let trust = match config.ca_bundle.clone() {
            pem if pem.is_empty() => Trust::Machine,
            pem => Trust::Bundle(pem.into()),
        };
        let (address, path) = match &config.address {
            webhook::Address::Url(url) => {
                parse_url(url).ok_or_else(|| CallError::Url(url.to_string()))?
            }
            webhook::Address::Service { namespace, name, port, path } => {
                let namespace = namespace.as_str().into();
                let name = name.as_str().into();
                (Address::Service { namespace, name, port: *port }, path.to_string())
            }
        };
        Ok(Self { server: Server { address, trust, identity: None }, path: clean(&path) })
    }

    /// Posts the JSON `review`, and returns the body of the response.
    ///
    /// # Errors
    /// If the call fails, takes longer than `timeout`, returns more than `bytes_max` or too many
    /// values, or returns a status code other than 2xx.
    pub async fn post(
        &self,
        client: &dyn ExtensionClient,
        answers: &Budget<Address>,
        review: Bytes,
        timeout: Duration,
        bytes_max: usize,
    ) -> Result<Bytes, PostError> {
        let path = || format!("{}?timeout={}s", self.path, timeout.as_millis().div_ceil(1_000));
        let headers = HeaderMap::from_iter([
            (CONTENT_TYPE, JSON),
            (ACCEPT, HeaderValue::from_static("application/json, */*")),
            (USER_AGENT, HeaderValue::from_static("kube-apiserver-admission")),
        ]);
        let method = Method::POST;
        let mut request = ExtensionRequest {
            method,
            path: path(),
            headers,
            body: review,
            repeatable: true,
            is_watch: false,
        };
        let exchange = async {
            let mut response = client.send(&self.server, request.clone()).await?;
            for _ in 0..WEBHOOK_REDIRECTS_MAX {
                let Some(path) = self.redirect(&response) else { break };
                drop(response);
                request.path = path;
                response = client.send(&self.server, request.clone()).await?;
            }
            let share = answers.share(self.server.address.clone());
            let body = response.body.read(bytes_max, &share).await?;
            check_values(&request.body, &body).map_err(CallError::TooManyValues)?;
            Ok((response.code, body))
        };

        match rt::timeout(timeout, exchange).await.unwrap_or(Err(CallError::Timeout)) {
            Ok((code, body)) if code.is_success() => Ok(body),
            Ok((code, body)) => {
                let body = &body[..body.len().min(WEBHOOK_ERROR_BYTES_MAX)];
                Err(PostError::Status { code, body: String::from_utf8_lossy(body).trim().into() })
            }
            Err(source) => {
                let url = format!("https://{}{}", self.server.address, path());
                Err(PostError::Call { url, source })
            }
        }
    }

    /// The path of a redirect that keeps the method. A review goes to no other server.
    fn redirect(&self, response: &ExtensionResponse) -> Option<String> {
        if !matches!(response.code.as_u16(), 307 | 308) {
            return None;
        }
        let target: Uri = response.headers.get(LOCATION)?.to_str().ok()?.parse().ok()?;
        let is_same_server = target.host().is_none_or(|host| {
            format!("{host}:{}", target.port_u16().unwrap_or(HTTPS_PORT))
                == self.server.address.to_string()
        });
        is_same_server.then(|| target.path_and_query().map(ToString::to_string))?
    }
}

/// An answer may repeat the objects of its review, which an earlier version may have stored without
/// a limit on their values. So the limit applies to what the answer adds.
fn check_values(review: &[u8], answer: &[u8]) -> Result<(), serde_json::Error> {
    if memory::check(answer).is_ok() {
        return Ok(());
    }
    memory::check_within(answer, memory::estimate(review) + DECODED_DOCUMENT_BYTES_MAX)
}

/// Resolves empty segments and dot segments, as Kubernetes' client does with Go's `path.Clean`.
fn clean(path: &str) -> String {
    let mut segments = Vec::new();
    for segment in path.split('/') {
        match segment {
            "" | "." => {}
            ".." => {
                segments.pop();
            }
            _ => segments.push(segment),
        }
    }
    format!("/{}", segments.join("/"))
}

fn parse_url(url: &str) -> Option<(Address, String)> {
    let uri = url.parse::<Uri>().ok().filter(|uri| uri.scheme_str() == Some("https"))?;
    let host = uri.host()?.trim_start_matches('[').trim_end_matches(']').into();
    let port = uri.port_u16().unwrap_or(HTTPS_PORT);
    Some((Address::Host { host, port }, uri.path().to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_is_cleaned_as_in_go() {
        let paths = ["", "//failing", "/a/./b/../c/", "/../a//b"].map(clean);
        assert_eq!(paths, ["/", "/failing", "/a/c", "/a/b"]);
    }
}
