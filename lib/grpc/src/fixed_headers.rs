//! Replaces the headers of each request of an HTTP/2 connection (RFC 9113, section 4.1). Go's gRPC
//! clients send the path of a Unix socket as `:authority`, and the crate `h2` refuses that.
use tokio::io::{self, AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::UnixStream;

const PREFACE_BYTES: u64 = 24;
const BUFFER_BYTES: usize = 16 << 10;
/// Types and flags of frames.
const HEADERS: u8 = 1;
const CONTINUATION: u8 = 9;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;
/// `POST`, `http` and `/`, as indexes of the static table (RFC 7541, appendix A).
const FIELDS: [u8; 3] = [0x83, 0x86, 0x84];

pub(crate) fn wrap(stream: UnixStream) -> Box<dyn https::Stream> {
    let (requests, responses) = stream.into_split();
    let (replaced, sink) = io::duplex(BUFFER_BYTES);
    // An error ends the stream, which the server notices.
    rt::spawn("gRPC headers", replace(requests, sink));
    Box::new(io::join(replaced, responses))
}

async fn replace(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
) -> io::Result<()> {
    io::copy(&mut (&mut from).take(PREFACE_BYTES), &mut to).await?;
    loop {
        let mut head = [0; 9];
        from.read_exact(&mut head).await?;
        let [high, middle, low, kind, flags, stream @ ..] = head;
        let mut payload = (&mut from).take(u32::from_be_bytes([0, high, middle, low]).into());
        if !matches!(kind, HEADERS | CONTINUATION) {
            to.write_all(&head).await?;
            io::copy(&mut payload, &mut to).await?;
            continue;
        }

        io::copy(&mut payload, &mut io::sink()).await?;
        if kind == HEADERS {
            let head = [0, 0, FIELDS.len() as u8, HEADERS, flags & END_STREAM | END_HEADERS];
            to.write_all(&[&head[..], &stream, &FIELDS].concat()).await?;
        }
    }
}
