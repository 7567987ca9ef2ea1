//! How long a request to an API server waits, and when it is repeated (client-go: `withRetry`).
pub use crate::cluster_api::Patience;
use crate::cluster_api::{ApiReply, ClusterApi};
use crate::error::ApiError;
use crate::limits::{API_TIMEOUT, BUSY_BODY_BYTES_MAX, FOREIGN_RETRIES, FOREIGN_SILENCE_MAX};
use bytes::Bytes;
use futures::TryStreamExt as _;
use futures::stream::BoxStream;
use https::body::Buffer;
use https::retry::{Policy, Retries};
use serde_json::Value;
use std::time::Duration;

impl Patience {
    pub(crate) fn retries(self) -> Retries {
        Retries::new(match self {
            Self::Member => Policy { retries_max: 0, ..FOREIGN_RETRIES },
            Self::Foreign => FOREIGN_RETRIES,
        })
    }

    /// Reads a whole body. The deadline holds for each piece, because a large body may take any
    /// time on a slow link.
    pub(crate) async fn read_body(
        self,
        path: &str,
        mut chunks: BoxStream<'static, Result<Bytes, ApiError>>,
        bytes_max: usize,
    ) -> Result<Vec<u8>, ApiError> {
        let silence_max = if self == Self::Member { API_TIMEOUT } else { FOREIGN_SILENCE_MAX };
        let mut body = Buffer::new(bytes_max);
        while let Some(chunk) = unless_silent(silence_max, path, chunks.try_next()).await? {
            body.push(&chunk)?;
        }
        Ok(body.take())
    }
}

/// Fails a step of the request for `path` if it takes longer than `silence_max`.
///
/// # Errors
/// [`ApiError::Timeout`], or the error of the step.
pub async fn unless_silent<T>(
    silence_max: Duration,
    path: &str,
    step: impl Future<Output = Result<T, ApiError>>,
) -> Result<T, ApiError> {
    let result = rt::timeout(silence_max, step).await;
    result.ok_or_else(|| ApiError::Timeout { path: path.to_owned() })?
}

/// Returns the reply, unless its server asks for a retry. `retry_after` comes from its headers.
///
/// # Errors
/// [`ApiError::Busy`] for 429, and for 5xx with `Retry-After`. Any other 5xx, as that of an
/// aggregated API without a server, usually lasts.
pub async fn unless_busy(
    path: &str,
    (code, chunks): ApiReply,
    retry_after: Option<Duration>,
) -> Result<ApiReply, ApiError> {
    let is_busy = code == 429 || code >= 500 && retry_after.is_some();
    if !is_busy {
        return Ok((code, chunks));
    }
    let body = Patience::Foreign.read_body(path, chunks, BUSY_BODY_BYTES_MAX).await?;
    Err(ApiError::Busy { code, retry_after, body: body.into() })
}

/// Sends a request, and returns when the head of a response has arrived. If the server stays busy,
/// that is its last refusal.
pub(crate) async fn open(
    api: &dyn ClusterApi,
    path: &str,
    body: Option<Value>,
) -> Result<ApiReply, ApiError> {
    if api.patience() == Patience::Member {
        return unless_silent(API_TIMEOUT, path, api.request(path, body)).await;
    }

    let mut retries = Patience::Foreign.retries();
    loop {
        let error = match api.request(path, body.clone()).await {
            Ok(reply) => return Ok(reply),
            Err(error) => error,
        };
        let pause = match &error {
            ApiError::Busy { retry_after, .. } => retries.next_pause(*retry_after),
            error if error.is_broken_connection() => retries.next_pause(None),
            _ => None,
        };
        match (pause, error) {
            (Some(pause), error) => {
                tracing::debug!(path, %error, ?pause, "request failed, will retry");
                rt::sleep(pause).await;
            }
            (None, ApiError::Busy { code, body, .. }) => {
                return Ok((code, Box::pin(futures::stream::iter([Ok(body)]))));
            }
            (None, error) => return Err(error),
        }
    }
}
