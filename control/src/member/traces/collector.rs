//! The client of an OpenTelemetry collector (OTLP/HTTP with binary protobuf).
use super::otlp;
use crate::limits::{TRACE_ANSWER_BYTES_MAX, TRACE_EXPORT_TIMEOUT};
use debugger::trace::span::Span;
use https::body::{Budget, pieces};
use hyper::header::{CONTENT_TYPE, HeaderName, HeaderValue};
use hyper::{HeaderMap, Method, Request, StatusCode, Uri};
use model::redaction::KnownCredentials;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceResponse;
use percent_encoding::percent_decode_str;
use prost::Message as _;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// OpenTelemetry's variable for further headers, such as credentials: `name=value,name=value`.
pub const HEADERS_VARIABLE: &str = "OTEL_EXPORTER_OTLP_HEADERS";
/// What to do about an `ExportError`.
pub const REMEDY: &str = "check that --otlp-endpoint names a running collector's port for OTLP \
    over HTTP, usually 4318, and see the collector's log";
const PATH: &str = "/v1/traces";

/// Clones share their connections.
#[derive(Clone)]
pub struct Collector {
    url: Uri,
    headers: HeaderMap,
    client: Arc<https::Client>,
}

/// A wrong setting. The message does not repeat the value, which may contain a password.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SettingError {
    #[error("--otlp-endpoint is no URL of HTTP or HTTPS")]
    Url,
    #[error("--otlp-endpoint has a user or a query")]
    Credentials,
    #[error("${HEADERS_VARIABLE} is malformed")]
    Headers,
}

/// Why spans have not arrived.
#[derive(Debug, thiserror::Error)]
pub enum ExportError {
    #[error("the collector does not answer: {0}")]
    NoAnswer(String),
    #[error("the collector answers {code}")]
    Status { code: StatusCode, retry_after: Option<Duration> },
    /// A proxy may have written this answer itself.
    #[error("the proxy {proxy}, or the collector behind it, answers {code}")]
    ProxyStatus { proxy: String, code: StatusCode, retry_after: Option<Duration> },
    #[error("the answer is not that of an OTLP collector")]
    Malformed,
    #[error("the collector has refused {count} spans: {message:.200}")]
    Partial { count: u64, message: String },
}

impl Collector {
    /// `url` may end with `/v1/traces`, and `headers` is the value of `HEADERS_VARIABLE`.
    ///
    /// # Errors
    /// If one of them is malformed.
    pub fn new(url: &str, headers: &str) -> Result<Self, SettingError> {
        if url.contains(['@', '?', '#']) {
            return Err(SettingError::Credentials);
        }
        let base = url.trim_end_matches('/').trim_end_matches(PATH);
        let url: Uri = format!("{base}{PATH}").parse().map_err(|_| SettingError::Url)?;
        // A port such as 99999 would otherwise be taken for none.
        let has_only_host = url.authority().map(|authority| authority.as_str()) == url.host();
        let has_valid_port = has_only_host || url.port().is_some();
        if !matches!(url.scheme_str(), Some("http" | "https")) || !has_valid_port {
            return Err(SettingError::Url);
        }

        let pairs = headers.split(',').filter(|pair| !pair.trim().is_empty());
        let headers: Option<HeaderMap> = pairs.map(parse_header).collect();
        let mut headers = headers.ok_or(SettingError::Headers)?;
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/x-protobuf"));
        let client = https::Client::new(https::Tls::machine()).with_proxies_from_env();
        Ok(Self { url, headers, client: Arc::new(client) })
    }

    /// Sends the spans in one request.
    ///
    /// # Errors
    /// Unless the collector has accepted all of them within `TRACE_EXPORT_TIMEOUT`.
    pub async fn send(&self, spans: &[Span]) -> Result<(), ExportError> {
        let posting = self.post(otlp::request(spans).encode_to_vec());
        let late = || ExportError::NoAnswer(format!("waited for {TRACE_EXPORT_TIMEOUT:?}"));
        let body = rt::timeout(TRACE_EXPORT_TIMEOUT, posting).await.ok_or_else(late)??;

        let answer = ExportTraceServiceResponse::decode(body);
        match answer.map_err(|_| ExportError::Malformed)?.partial_success {
            Some(partial) if partial.rejected_spans > 0 => Err(ExportError::Partial {
                count: partial.rejected_spans.unsigned_abs(),
                message: self.redact(&partial.error_message),
            }),
            _ => Ok(()),
        }
    }

    /// Removes the values of the operator's headers from a message of the collector.
    fn redact(&self, message: &str) -> String {
        let mut sent = KnownCredentials::new();
        for (name, value) in &self.headers {
            if name != CONTENT_TYPE {
                // Any scheme, such as `Api-Token`, may precede the credential.
                let value = String::from_utf8_lossy(value.as_bytes());
                sent.add(value.split_once(' ').map_or(&*value, |(_, credential)| credential));
            }
        }
        sent.redact(message)
    }

    async fn post(&self, body: Vec<u8>) -> Result<bytes::Bytes, ExportError> {
        let mut request = Request::new(http_body_util::Full::from(body));
        *request.method_mut() = Method::POST;
        *request.uri_mut() = self.url.clone();
        *request.headers_mut() = self.headers.clone();

        let response = self.client.request(request).await;
        let response = response
            .map_err(|error| ExportError::NoAnswer(https::root_cause(&error).to_string()))?;
        let code = response.status();
        if !code.is_success() {
            let retry_after = https::retry::retry_after(response.headers());
            return Err(match response.extensions().get().map(https::Proxy::to_string) {
                Some(proxy) => ExportError::ProxyStatus { proxy, code, retry_after },
                None => ExportError::Status { code, retry_after },
            });
        }
        // Only one answer is read at a time, so it has the budget to itself.
        let share = Budget::new(2 * TRACE_ANSWER_BYTES_MAX).share(());
        let body = share.read(pieces(response.into_body()), TRACE_ANSWER_BYTES_MAX).await;
        body.map_err(|error| ExportError::NoAnswer(error.to_string()))
    }
}

/// Leaves the headers out, which may contain credentials.
impl fmt::Debug for Collector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Collector").field(&self.url).finish()
    }
}

impl SettingError {
    #[must_use]
    pub fn remedy(self) -> String {
        match self {
            Self::Url => "write it as http://collector:4318".into(),
            Self::Credentials => format!("pass credentials in ${HEADERS_VARIABLE}"),
            Self::Headers => "write it as name=value,name=value".into(),
        }
    }
}

impl ExportError {
    /// Whether OTLP allows the same request to be sent again.
    pub(super) fn is_temporary(&self) -> bool {
        match self {
            Self::NoAnswer(_) => true,
            Self::Status { code, .. } | Self::ProxyStatus { code, .. } => {
                matches!(code.as_u16(), 429 | 502..=504)
            }
            Self::Malformed | Self::Partial { .. } => false,
        }
    }

    /// The pause that the collector asks for.
    pub(super) fn retry_after(&self) -> Option<Duration> {
        match self {
            Self::Status { retry_after, .. } | Self::ProxyStatus { retry_after, .. } => {
                *retry_after
            }
            _ => None,
        }
    }

    /// How many of the `sent` spans the collector does not have.
    pub(super) fn refused_of(&self, sent: u64) -> u64 {
        match self {
            Self::Partial { count, .. } => sent.min(*count),
            _ => sent,
        }
    }
}

fn parse_header(pair: &str) -> Option<(HeaderName, HeaderValue)> {
    let (name, value) = pair.split_once('=')?;
    let value = HeaderValue::try_from(Vec::from_iter(percent_decode_str(value.trim()))).ok()?;
    Some((name.trim().parse().ok()?, value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_url_gets_the_path_of_traces_and_wrong_settings_are_refused() {
        for (url, headers, expected) in [
            ("http://c:4318", "", Ok("http://c:4318/v1/traces")),
            ("https://[::1]/otlp/v1/traces/", "a=b%20c, d=e", Ok("https://[::1]/otlp/v1/traces")),
            ("c:4317", "", Err(SettingError::Url)),
            ("http://c:99999", "", Err(SettingError::Url)),
            ("", "", Err(SettingError::Url)),
            ("http://user:secret@c", "", Err(SettingError::Credentials)),
            ("http://c", "token", Err(SettingError::Headers)),
            ("http://c", "a=%0a", Err(SettingError::Headers)),
        ] {
            let found = Collector::new(url, headers).map(|collector| collector.url.to_string());
            assert_eq!(found, expected.map(String::from), "{url} {headers}");
        }
    }
}
