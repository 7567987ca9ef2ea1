//! Reads the protobuf wire format (tags, varints, lengths) without allocating.

/// Why bytes cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DecodeError {
    Truncated,
    Varint,
    Tag,
    Type,
    Text,
    Time,
    Json,
    Depth,
    TooMany,
    Memory,
}

impl DecodeError {
    pub(super) fn text(self) -> &'static str {
        match self {
            Self::Truncated => "it ends too early",
            Self::Varint => "a number is longer than 64 bits",
            Self::Tag => "a field has no number or an unknown wire type",
            Self::Type => "a field has the wrong wire type",
            Self::Text => "a string is not UTF-8",
            Self::Time => "a time is out of range",
            Self::Json => "an embedded object is not JSON",
            Self::Depth => "it nests too deeply",
            Self::TooMany => {
                const { assert!(model::limits::PROTOBUF_VALUES_MAX == 500_000) };
                "it has too many values; the limit is 500000"
            }
            Self::Memory => {
                const { assert!(model::limits::DECODED_DOCUMENT_BYTES_MAX == 64 << 20) };
                "it has too many values: decoding it needs more than 64 MiB of memory"
            }
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct WireField<'a> {
    pub(super) number: u32,
    pub(super) payload: Payload<'a>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Payload<'a> {
    Number(u64),
    /// 64 bits, little endian; 32 bits are widened.
    Fixed(u64),
    Bytes(&'a [u8]),
}

/// The fields of a message, in the order they were written.
pub(super) fn items(mut bytes: &[u8]) -> impl Iterator<Item = Result<WireField<'_>, DecodeError>> {
    std::iter::from_fn(move || {
        if bytes.is_empty() {
            return None;
        }
        let item = item(&mut bytes);
        if item.is_err() {
            bytes = &[];
        }
        Some(item)
    })
}

/// Reads packed varints.
pub(super) fn varints(mut bytes: &[u8]) -> impl Iterator<Item = Result<u64, DecodeError>> {
    std::iter::from_fn(move || {
        if bytes.is_empty() {
            return None;
        }
        let number = varint(&mut bytes);
        if number.is_err() {
            bytes = &[];
        }
        Some(number)
    })
}

fn item<'a>(bytes: &mut &'a [u8]) -> Result<WireField<'a>, DecodeError> {
    let tag = varint(bytes)?;
    let number =
        u32::try_from(tag >> 3).ok().filter(|number| *number > 0).ok_or(DecodeError::Tag)?;
    let payload = match tag & 7 {
        0 => Payload::Number(varint(bytes)?),
        1 => Payload::Fixed(fixed(take(bytes, 8)?)),
        2 => {
            let length = usize::try_from(varint(bytes)?).map_err(|_| DecodeError::Truncated)?;
            Payload::Bytes(take(bytes, length)?)
        }
        5 => Payload::Fixed(fixed(take(bytes, 4)?)),
        _ => return Err(DecodeError::Tag),
    };
    Ok(WireField { number, payload })
}

fn fixed(bytes: &[u8]) -> u64 {
    bytes.iter().rev().fold(0, |sum, byte| sum << 8 | u64::from(*byte))
}

fn take<'a>(bytes: &mut &'a [u8], length: usize) -> Result<&'a [u8], DecodeError> {
    let (head, rest) = bytes.split_at_checked(length).ok_or(DecodeError::Truncated)?;
    *bytes = rest;
    Ok(head)
}

fn varint(bytes: &mut &[u8]) -> Result<u64, DecodeError> {
    let mut number = 0_u64;
    for at in 0..10 {
        let (byte, rest) = bytes.split_first().ok_or(DecodeError::Truncated)?;
        *bytes = rest;
        number |= u64::from(byte & 0x7f) << (7 * at);
        if byte & 0x80 == 0 {
            return if at == 9 && *byte > 1 { Err(DecodeError::Varint) } else { Ok(number) };
        }
    }
    Err(DecodeError::Varint)
}
