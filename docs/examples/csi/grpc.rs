//! Serves unary gRPC calls on Unix sockets.
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::{HeaderMap, Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use std::path::PathBuf;
use std::sync::Arc;
use tokio::net::UnixListener;
use tonic::Status;

/// Takes the name of a method and its encoded request, and returns the encoded response.
pub type Handler = Arc<dyn Fn(&str, Bytes) -> Result<Vec<u8>, Status> + Send + Sync>;

/// A message follows a flag for compression and its length.
const HEADER_BYTES: usize = 5;

/// Replaces the sockets of an earlier run, and serves in the background.
pub fn start(sockets: &[PathBuf], handler: Handler) -> std::io::Result<()> {
    for socket in sockets {
        if socket.exists() {
            std::fs::remove_file(socket)?;
        }
        rt::spawn("gRPC server", serve(UnixListener::bind(socket)?, handler.clone()));
    }
    Ok(())
}

async fn serve(listener: UnixListener, handler: Handler) {
    while let Ok((stream, _)) = listener.accept().await {
        let handler = handler.clone();
        let service = hyper::service::service_fn(move |request: Request<Incoming>| {
            let handler = handler.clone();
            async move {
                let (head, body) = request.into_parts();
                let method = head.uri.path().rsplit('/').next().unwrap_or_default();
                let body = body.collect().await?.to_bytes();
                let message = body.slice(HEADER_BYTES.min(body.len())..);

                let (body, trailers) = frame(handler(method, message));
                let body = Full::new(body).with_trailers(std::future::ready(Some(Ok(trailers))));
                let response = Response::builder().header("content-type", "application/grpc");
                Ok::<_, hyper::Error>(response.body(body).expect("the header is valid"))
            }
        });
        let server = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
        rt::spawn("gRPC connection", server.serve_connection(TokioIo::new(stream), service));
    }
}

/// The body and the trailers of a response.
fn frame(answer: Result<Vec<u8>, Status>) -> (Bytes, HeaderMap) {
    let (body, status) = match answer {
        Ok(message) => {
            let length = u32::try_from(message.len()).expect("answers are short").to_be_bytes();
            ([&[0], &length[..], &message].concat().into(), Status::ok(""))
        }
        Err(status) => (Bytes::new(), status),
    };
    let mut trailers = HeaderMap::new();
    status.add_header(&mut trailers).expect("a status is percent-encoded");
    (body, trailers)
}
