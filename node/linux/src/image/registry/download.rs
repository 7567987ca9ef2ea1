//! Downloads a blob into a file, and resumes it where a response has broken off (containerd:
//! `httpreadseeker.go`). Each byte is hashed once, as it arrives.
//!
//! It asks for the rest with `Range`, as often as new bytes arrive. If the server ignores `Range`,
//! the bytes that the file has are skipped.
use super::client::{RegistryClient, RequestKind, Response};
use crate::context::Context as _;
use crate::image::Descriptor;
use crate::image::hasher::Hasher;
use crate::limits::{REGISTRY_RETRIES, REGISTRY_WAIT};
use futures::StreamExt as _;
use https::body::pieces;
use https::retry::Retries;
use hyper::StatusCode;
use hyper::header::{CONTENT_LENGTH, CONTENT_RANGE};
use node::image::ImageError;
use node::runtime::RuntimeError;
use std::fs::File;
use std::io::Write as _;
use std::path::Path;

/// Receives the size of each new part of a blob, and may refuse it.
pub(super) type Count<'a> = &'a (dyn Fn(u64) -> Result<(), ImageError> + Sync);

/// Writes the blob to the new file `into`, and checks its digest.
pub(super) async fn blob(
    client: &RegistryClient<'_>,
    descriptor: &Descriptor,
    into: &Path,
    count: Count<'_>,
) -> Result<(), RuntimeError> {
    let file = File::create(into).cannot("write a layer")?;
    let mut download = Download { file, hasher: Hasher::new(), bytes: 0, count };
    let mut retries = Retries::new(REGISTRY_RETRIES);
    loop {
        let before = download.bytes;
        let response = open(client, descriptor, before, &mut retries).await?;
        // Otherwise the body may also end because a connection has closed, or a range is short.
        let ends_with_blob =
            response.status() == StatusCode::OK && response.headers().contains_key(CONTENT_LENGTH);
        let start = start_of(&response).filter(|start| *start <= before).ok_or_else(|| {
            client.failure("the registry sent another range of a layer than was requested")
        })?;
        let end = download.read(response, before - start).await?;

        let found = download.hasher.digest();
        if found == descriptor.digest {
            return Ok(());
        }
        let reason = match end {
            End::Broken(reason) => reason,
            End::Clean if !ends_with_blob && download.bytes < descriptor.size => {
                "the response ended early".to_owned()
            }
            End::Clean => {
                return Err(RuntimeError::InvalidImage(ImageError::RegistryDigest {
                    content: "content",
                    found,
                    expected: descriptor.digest.clone(),
                }));
            }
        };

        // Only attempts without new bytes count, so a layer of any size passes an unsteady link.
        if download.bytes > before {
            retries.reset();
        } else if !retries.wait(None).await {
            return Err(client.failure(format_args!(
                "the download of a layer failed after {before} of {} bytes: {reason}",
                descriptor.size
            )));
        }
    }
}

/// Asks for the blob from `offset`. It begins at the registry each time, because the URL of an
/// earlier redirect may have expired. It never follows the `urls` of a foreign layer: the author of
/// an image chooses them, even at a registry that the operator trusts.
async fn open(
    client: &RegistryClient<'_>,
    descriptor: &Descriptor,
    offset: u64,
    retries: &mut Retries,
) -> Result<Response, RuntimeError> {
    let kind = if offset == 0 { RequestKind::Get } else { RequestKind::Resume(offset) };
    let address = client.source.url(&format!("blobs/{}", descriptor.digest));
    let response = client.request(kind, &address, retries).await?;
    match response.status() {
        StatusCode::OK | StatusCode::PARTIAL_CONTENT => Ok(response),
        _ => Err(client.refusal(response).await),
    }
}

/// The offset in the blob at which the body begins. A server that ignores `Range` begins at 0.
fn start_of(response: &Response) -> Option<u64> {
    let Some(range) = response.headers().get(CONTENT_RANGE) else {
        return (response.status() == StatusCode::OK).then_some(0);
    };
    range.to_str().ok()?.strip_prefix("bytes ")?.split_once('-')?.0.parse().ok()
}

struct Download<'a> {
    file: File,
    hasher: Hasher,
    /// The length of the file.
    bytes: u64,
    count: Count<'a>,
}

/// How the body of a response has ended.
enum End {
    Clean,
    /// With the reason.
    Broken(String),
}

impl Download<'_> {
    /// Appends a body without its first `known` bytes, which the file has already.
    async fn read(&mut self, response: Response, mut known: u64) -> Result<End, RuntimeError> {
        let mut body = pieces(response.into_body());
        loop {
            let piece = match rt::timeout(REGISTRY_WAIT, body.next()).await {
                Some(Some(Ok(piece))) => piece,
                Some(Some(Err(error))) => {
                    return Ok(End::Broken(https::root_cause(&error).to_string()));
                }
                Some(None) => return Ok(End::Clean),
                None => return Ok(End::Broken("it stalled".into())),
            };
            let skipped = known.min(piece.len() as u64);
            known -= skipped;

            let new = &piece[skipped as usize..];
            (self.count)(new.len() as u64).map_err(RuntimeError::InvalidImage)?;
            self.hasher.update(new);
            self.file.write_all(new).cannot("write a layer")?;
            self.bytes += new.len() as u64;
        }
    }
}
