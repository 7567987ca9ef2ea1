//! The registry of `rutter up --local-registry`: the pull, push and tag listing of the OCI
//! distribution specification, over plain HTTP.
//!
//! It asks for no password, so its caller must let only this machine connect. A web page in a
//! browser on this machine could connect too, so a request must name localhost, and no origin.
mod content;
mod route;
#[cfg(test)]
mod tests;

use crate::limits::MANIFEST_BYTES_MAX;
use bytes::Bytes;
use content::{PushError, RegistryContent, Upload};
use futures::StreamExt as _;
use http_body_util::StreamBody;
use http_body_util::combinators::UnsyncBoxBody;
use https::body::{Budget, pieces};
use hyper::body::{Frame, Incoming};
use hyper::header::{CONTENT_LENGTH, CONTENT_RANGE, CONTENT_TYPE, HOST, LOCATION, ORIGIN, RANGE};
use hyper::http::response::Builder;
use hyper::{Method, Request, Response};
use hyper_util::rt::TokioIo;
use node::system_error::SystemError;
use route::{RegistryRoute, parameter};
use serde_json::{Value, json};
use std::convert::Infallible;
use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;
use std::sync::Arc;
use tokio::net::TcpStream;

const DIGEST: &str = "docker-content-digest";
/// The bytes of a blob that are read and sent at once.
const PIECE_BYTES: u64 = 256 * 1024;
/// How many manifests of the largest size may arrive together.
const MANIFESTS_AT_ONCE: usize = 16;

type Answer = Response<UnsyncBoxBody<Bytes, io::Error>>;

/// A registry whose images are in one directory.
#[derive(Clone)]
pub struct LocalRegistry {
    content: Arc<RegistryContent>,
    /// For the manifests that are arriving.
    budget: Arc<Budget<()>>,
}

/// An error of the specification.
struct RegistryRefusal {
    status: u16,
    code: &'static str,
    message: String,
}

impl LocalRegistry {
    /// Opens the registry in `dir`, which keeps `bytes_max` of images.
    ///
    /// # Errors
    /// If the directory cannot be used.
    pub fn open(dir: &Path, bytes_max: u64) -> Result<Self, SystemError> {
        let content = Arc::new(RegistryContent::open(dir, bytes_max)?);
        Ok(Self { content, budget: Arc::new(Budget::new(MANIFESTS_AT_ONCE * MANIFEST_BYTES_MAX)) })
    }

    /// Answers the requests of one connection, in a task that may wait for the disk.
    pub fn serve(&self, connection: TcpStream) {
        let registry = self.clone();
        let service = hyper::service::service_fn(move |request| {
            let registry = registry.clone();
            async move {
                let answer = registry.answer(request).await;
                Ok::<_, Infallible>(answer.unwrap_or_else(RegistryRefusal::into_answer))
            }
        });
        rt::spawn_may_block("registry connection", async move {
            let http = hyper::server::conn::http1::Builder::new();
            // Docker and Podman first try TLS, so such errors are usual.
            if let Err(error) = http.serve_connection(TokioIo::new(connection), service).await {
                tracing::debug!(%error, "a connection to the registry has broken");
            }
        });
    }

    async fn answer(&self, request: Request<Incoming>) -> Result<Answer, RegistryRefusal> {
        let (head, body) = request.into_parts();
        let header = |name| head.headers.get(name).and_then(|value| value.to_str().ok());
        if head.headers.contains_key(ORIGIN) || !header(HOST).is_some_and(route::is_localhost) {
            return Err(refuse(403, "DENIED", "this registry answers only programs on localhost"));
        }
        let query = head.uri.query().unwrap_or_default();
        let route = RegistryRoute::parse(head.uri.path())
            .ok_or_else(|| refuse(404, "NAME_INVALID", "no repository or tag has such a name"))?;

        match (&head.method, route) {
            (&Method::GET | &Method::HEAD, RegistryRoute::Version) => {
                Ok(with_json(200, &json!({})))
            }
            (&Method::GET, RegistryRoute::Catalog) => {
                Ok(with_json(200, &json!({"repositories": self.content.repositories()})))
            }
            (&Method::GET, RegistryRoute::Tags(name)) => {
                Ok(with_json(200, &json!({"name": name, "tags": self.content.tags(name)})))
            }
            (&Method::GET | &Method::HEAD, RegistryRoute::Blob(digest)) => {
                self.send_blob(digest, "application/octet-stream")
            }
            (&Method::GET | &Method::HEAD, RegistryRoute::Manifest(name, reference)) => {
                let message = "no such image was pushed, or it was removed to free space";
                let found = self.content.use_manifest(name, reference);
                let (digest, media_type) =
                    found.ok_or_else(|| refuse(404, "MANIFEST_UNKNOWN", message))?;
                self.send_blob(&digest, &media_type)
            }
            (&Method::PUT, RegistryRoute::Manifest(name, reference)) => {
                let text = self.budget.share(()).read(pieces(body), MANIFEST_BYTES_MAX).await;
                let text = text.map_err(|error| refuse(413, "MANIFEST_INVALID", error))?;
                let digest =
                    self.content.add_manifest(name, reference, header(CONTENT_TYPE), &text)?;
                Ok(created(&format!("/v2/{name}/manifests/{digest}"), &digest))
            }
            (&Method::POST, RegistryRoute::Uploads(name)) => {
                // All repositories share their blobs, so a mount has nothing to do.
                if let Some(digest) = parameter(query, "mount")
                    && self.content.open_blob(&digest)?.is_some()
                {
                    return Ok(created(&format!("/v2/{name}/blobs/{digest}"), &digest));
                }
                self.receive(name, self.content.begin_upload()?, query, body).await
            }
            (method, RegistryRoute::Upload(name, id)) => {
                let message = "the upload has ended or expired; push again";
                let upload = self.content.take_upload(id);
                let upload = upload.ok_or_else(|| refuse(404, "BLOB_UPLOAD_UNKNOWN", message))?;
                let start = header(CONTENT_RANGE).and_then(|range| range.split('-').next());
                let is_in_order = start.is_none_or(|start| start == upload.bytes().to_string());
                match *method {
                    Method::DELETE => Ok(with_bytes(Response::builder().status(204), Bytes::new())),
                    Method::PATCH | Method::PUT if is_in_order => {
                        self.receive(name, upload, query, body).await
                    }
                    Method::PATCH | Method::PUT => Ok(self.pause(416, name, upload)),
                    _ => Ok(self.pause(204, name, upload)),
                }
            }
            _ => Err(refuse(405, "UNSUPPORTED", "this registry only pushes, pulls and lists")),
        }
    }

    /// Adds the body to the upload, which ends if the query has its digest.
    async fn receive(
        &self,
        name: &str,
        mut upload: Upload,
        query: &str,
        body: Incoming,
    ) -> Result<Answer, RegistryRefusal> {
        let mut pieces = pieces(body);
        while let Some(piece) = pieces.next().await {
            let piece = piece.map_err(|error| refuse(400, "BLOB_UPLOAD_INVALID", error))?;
            self.content.append(&mut upload, &piece)?;
        }
        let Some(digest) = parameter(query, "digest") else {
            return Ok(self.pause(202, name, upload));
        };
        self.content.finish_upload(upload, &digest)?;
        Ok(created(&format!("/v2/{name}/blobs/{digest}"), &digest))
    }

    /// Keeps the upload for the client's next request, and says how far it is.
    fn pause(&self, status: u16, name: &str, upload: Upload) -> Answer {
        let head = Response::builder()
            .status(status)
            .header(LOCATION, format!("/v2/{name}/blobs/uploads/{}", upload.id()))
            .header("docker-upload-uuid", upload.id())
            .header(RANGE, format!("0-{}", upload.bytes().saturating_sub(1)));
        self.content.keep_upload(upload);
        with_bytes(head, Bytes::new())
    }

    /// hyper leaves out the body of an answer to HEAD.
    fn send_blob(&self, digest: &str, media_type: &str) -> Result<Answer, RegistryRefusal> {
        let found = self.content.open_blob(digest)?;
        let (file, bytes) = found.ok_or_else(|| refuse(404, "BLOB_UNKNOWN", "no such blob"))?;
        let frames = futures::stream::iter(std::iter::from_fn(move || next_frame(&file)));
        let head = Response::builder()
            .header(CONTENT_TYPE, media_type)
            .header(CONTENT_LENGTH, bytes)
            .header(DIGEST, digest);
        let answer = head.body(UnsyncBoxBody::new(StreamBody::new(frames)));
        answer.map_err(|_| refuse(500, "MANIFEST_INVALID", "its media type is no header"))
    }
}

impl RegistryRefusal {
    fn into_answer(self) -> Answer {
        with_json(self.status, &json!({"errors": [{"code": self.code, "message": self.message}]}))
    }
}

impl From<PushError> for RegistryRefusal {
    fn from(error: PushError) -> Self {
        match error {
            PushError::WrongDigest => refuse(400, "DIGEST_INVALID", error),
            PushError::NoManifest => refuse(400, "MANIFEST_INVALID", error),
            PushError::MissingBlob(_) => refuse(400, "MANIFEST_BLOB_UNKNOWN", error),
            PushError::TooLarge { .. } => refuse(413, "SIZE_INVALID", error),
            PushError::TooManyUploads => refuse(429, "TOOMANYREQUESTS", error),
            PushError::System(error) => error.into(),
        }
    }
}

impl From<SystemError> for RegistryRefusal {
    fn from(error: SystemError) -> Self {
        refuse(500, "UNKNOWN", format!("{error}; check the disk of the cluster"))
    }
}

fn refuse(status: u16, code: &'static str, message: impl ToString) -> RegistryRefusal {
    RegistryRefusal { status, code, message: message.to_string() }
}

fn next_frame(file: &File) -> Option<io::Result<Frame<Bytes>>> {
    let mut piece = Vec::with_capacity(PIECE_BYTES as usize);
    match file.take(PIECE_BYTES).read_to_end(&mut piece) {
        Ok(0) => None,
        result => Some(result.map(|_| Frame::data(piece.into()))),
    }
}

fn created(location: &str, digest: &str) -> Answer {
    let head = Response::builder().status(201).header(LOCATION, location).header(DIGEST, digest);
    with_bytes(head, Bytes::new())
}

fn with_json(status: u16, value: &Value) -> Answer {
    let head = Response::builder().status(status).header(CONTENT_TYPE, "application/json");
    with_bytes(head, value.to_string().into())
}

fn with_bytes(head: Builder, bytes: Bytes) -> Answer {
    let head = head.header(CONTENT_LENGTH, bytes.len());
    let frame = [Ok(Frame::data(bytes))];
    let body = UnsyncBoxBody::new(StreamBody::new(futures::stream::iter(frame)));
    let head = head.header("docker-distribution-api-version", "registry/2.0");
    head.body(body).expect("the headers have only checked names and digests")
}
