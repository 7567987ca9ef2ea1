//! The frame of a message: a version byte, the frame's length (u32, little endian), and an rkyv
//! archive, which is validated before it is read.
use bytes::Bytes;
use rkyv::api::high::{HighSerializer, HighValidator};
use rkyv::bytecheck::CheckBytes;
use rkyv::rancor::{Failure, Strategy};
use rkyv::ser::allocator::ArenaHandle;
use rkyv::ser::{Positional, Writer};
use rkyv::with::{ArchiveWith, DeserializeWith, SerializeWith};
use rkyv::{Archive, Archived, Deserialize, Place, Serialize};

pub(super) const VERSION: u8 = 2;
const HEAD_BYTES: usize = 5;

pub(super) type FrameWriter<'a> = HighSerializer<Vec<u8>, ArenaHandle<'a>, Failure>;
/// Holds the whole frame, of which `InFrame` returns parts.
pub(super) type FrameReader = Strategy<Bytes, Failure>;

/// The bytes are not a message that this binary can decode.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("malformed message from a member: {0}")]
pub(crate) struct Malformed(pub(crate) &'static str);

/// Encodes a message as one frame. `capacity` estimates the bytes of the message's lists and
/// records.
pub(super) fn encode<T>(message: &T, capacity: usize) -> Bytes
where
    T: for<'a> Serialize<FrameWriter<'a>>,
{
    let mut frame = Vec::with_capacity(HEAD_BYTES + capacity + size_of::<T::Archived>());
    frame.resize(HEAD_BYTES, VERSION);
    let mut frame = rkyv::api::high::to_bytes_in(message, frame).expect("a message is below 2 GiB");
    let length = u32::try_from(frame.len()).expect("a message is below 2 GiB");
    frame[1..HEAD_BYTES].copy_from_slice(&length.to_le_bytes());
    frame.into()
}

pub(super) fn decode<T: Archive>(frame: Bytes) -> Result<T, Malformed>
where
    T::Archived: for<'a> CheckBytes<HighValidator<'a, Failure>> + Deserialize<T, FrameReader>,
{
    let Some(([VERSION, length @ ..], archive)) = frame.split_first_chunk::<HEAD_BYTES>() else {
        return Err(Malformed("unsupported version"));
    };
    // An archive is read from its end, so a frame of another length could be another valid message.
    if u32::from_le_bytes(*length) as usize != frame.len() {
        return Err(Malformed("its length is wrong"));
    }
    rkyv::access::<T::Archived, Failure>(archive)
        .and_then(|message| message.deserialize(Strategy::wrap(&mut frame.clone())))
        .map_err(|Failure| Malformed("its content is invalid"))
}

/// Archives bytes as their start and end in the frame. The decoded bytes share the frame's memory,
/// and validation need not visit them.
pub(crate) struct InFrame;

impl ArchiveWith<Bytes> for InFrame {
    type Archived = Archived<[usize; 2]>;
    type Resolver = usize;

    fn resolve_with(bytes: &Bytes, start: usize, out: Place<Self::Archived>) {
        [start, start + bytes.len()].resolve([(); 2], out);
    }
}

impl<'a> SerializeWith<Bytes, FrameWriter<'a>> for InFrame {
    fn serialize_with(bytes: &Bytes, out: &mut FrameWriter<'a>) -> Result<usize, Failure> {
        let start = out.pos();
        out.write(bytes)?;
        Ok(start)
    }
}

impl DeserializeWith<Archived<[usize; 2]>, Bytes, FrameReader> for InFrame {
    fn deserialize_with(
        range: &Archived<[usize; 2]>,
        frame: &mut FrameReader,
    ) -> Result<Bytes, Failure> {
        let [start, end] = range.map(|offset| offset.to_native() as usize);
        frame.get(start..end).map(|part| frame.slice_ref(part)).ok_or(Failure)
    }
}
