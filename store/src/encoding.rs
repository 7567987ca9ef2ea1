//! Reads the binary formats that rkyv does not encode: the rows of the history index, and snapshots
//! before version 3. Numbers are little endian, and every length is checked.

/// The bytes cannot be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Malformed;

/// Whether the 8 bytes after a file's magic number are a format version and its complement. No
/// checksum covers them, so each later format must write the complement where the present ones have
/// zeros. Otherwise its files count as damaged.
pub(crate) fn is_confirmed_version(bytes: &[u8]) -> bool {
    bytes.split_at_checked(4).is_some_and(|(version, complement)| {
        version.iter().map(|byte| !byte).eq(complement.iter().copied())
    })
}

/// Decodes parts from the front of a byte slice.
pub(crate) struct Decoder<'a>(pub(crate) &'a [u8]);

impl<'a> Decoder<'a> {
    pub(crate) fn take(&mut self, length: usize) -> Result<&'a [u8], Malformed> {
        let (part, rest) = self.0.split_at_checked(length).ok_or(Malformed)?;
        self.0 = rest;
        Ok(part)
    }

    pub(crate) fn u32(&mut self) -> Result<u32, Malformed> {
        Ok(u32::from_le_bytes(self.take(4)?.try_into().map_err(|_| Malformed)?))
    }

    pub(crate) fn u64(&mut self) -> Result<u64, Malformed> {
        Ok(u64::from_le_bytes(self.take(8)?.try_into().map_err(|_| Malformed)?))
    }

    pub(crate) fn u128(&mut self) -> Result<u128, Malformed> {
        Ok(u128::from_le_bytes(self.take(16)?.try_into().map_err(|_| Malformed)?))
    }

    /// Reads a length of 32 bits, and then that many bytes.
    pub(crate) fn part(&mut self) -> Result<&'a [u8], Malformed> {
        let length = self.u32()? as usize;
        self.take(length)
    }

    pub(crate) fn text(&mut self) -> Result<&'a str, Malformed> {
        std::str::from_utf8(self.part()?).map_err(|_| Malformed)
    }

    /// Checks that no bytes are left.
    pub(crate) fn end(&self) -> Result<(), Malformed> {
        if self.0.is_empty() { Ok(()) } else { Err(Malformed) }
    }
}
