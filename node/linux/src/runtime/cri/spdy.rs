//! The client's side of SPDY/3.1, as far as a CRI streaming server needs it
//! (draft-mbelshe-httpbis-spdy-00). That server has no flow control, and its headers carry nothing,
//! so they are never decompressed.
use flate2::{Compress, Compression, FlushCompress};
use std::io;
use tokio::io::{AsyncRead, AsyncReadExt as _};

/// The first bit of a control frame.
const CONTROL: u32 = 1 << 31;
/// The first word of a SYN_STREAM: a control frame of version 3 and type 1.
const SYN_STREAM: u32 = CONTROL | 3 << 16 | 1;
/// The flag that ends one direction of a stream.
const FIN: u8 = 1;
/// The bits of a frame's second word that hold its length.
const LENGTH: u32 = (1 << 24) - 1;

/// The frames that open these streams, each given by its id and its header `streamtype`.
pub(super) fn open_streams(streams: &[(u32, &str)]) -> io::Result<Vec<u8>> {
    // All header blocks of a connection form one zlib stream. SPDY's dictionary is optional.
    let mut deflate = Compress::new(Compression::none(), true);
    let mut frames = Vec::new();
    for (stream, kind) in streams {
        let mut headers = 1_u32.to_be_bytes().to_vec();
        for text in ["streamtype", kind] {
            headers.extend((text.len() as u32).to_be_bytes());
            headers.extend(text.as_bytes());
        }

        // `compress_vec` writes only into spare capacity.
        let mut body = Vec::with_capacity(headers.len() + 64);
        body.extend(stream.to_be_bytes());
        // No associated stream, priority or slot.
        body.extend([0; 6]);
        deflate.compress_vec(&headers, &mut body, FlushCompress::Sync)?;
        frames.extend(frame(SYN_STREAM, 0, &body));
    }
    Ok(frames)
}

/// A data frame. `bytes` must be shorter than 16 MiB.
pub(super) fn data(stream: u32, bytes: &[u8]) -> Vec<u8> {
    frame(stream, 0, bytes)
}

/// The frame that ends the client's direction of a stream.
pub(super) fn end(stream: u32) -> Vec<u8> {
    frame(stream, FIN, &[])
}

/// Reads the next data frame, and returns its stream and its bytes. Control frames are skipped.
pub(super) async fn read_data(server: &mut (impl AsyncRead + Unpin)) -> io::Result<(u32, Vec<u8>)> {
    loop {
        let stream = server.read_u32().await?;
        let mut bytes = vec![0; (server.read_u32().await? & LENGTH) as usize];
        server.read_exact(&mut bytes).await?;
        if stream & CONTROL == 0 {
            return Ok((stream, bytes));
        }
    }
}

fn frame(first_word: u32, flags: u8, body: &[u8]) -> Vec<u8> {
    assert!(body.len() <= LENGTH as usize, "a frame's length has 24 bits");
    let second_word = u32::from(flags) << 24 | body.len() as u32;
    [&first_word.to_be_bytes()[..], &second_word.to_be_bytes(), body].concat()
}
