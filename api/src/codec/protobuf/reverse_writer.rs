//! Writes protobuf from back to front, so that a field's length is known when its header is
//! written.

/// The output is `bytes[at..]`.
pub(crate) struct ReverseWriter {
    bytes: Vec<u8>,
    at: usize,
}

impl ReverseWriter {
    /// The buffer starts with this capacity and grows as needed.
    pub(crate) fn new(capacity: usize) -> Self {
        Self { bytes: vec![0; capacity], at: capacity }
    }

    /// Returns the number of bytes written.
    pub(crate) fn written(&self) -> usize {
        self.bytes.len() - self.at
    }

    /// Returns the output.
    pub(crate) fn take(mut self) -> Vec<u8> {
        self.bytes.drain(..self.at);
        self.bytes
    }

    pub(crate) fn put(&mut self, part: &[u8]) {
        if part.len() > self.at {
            self.grow(part.len());
        }
        let start = self.at - part.len();
        self.bytes[start..self.at].copy_from_slice(part);
        self.at = start;
    }

    fn grow(&mut self, need: usize) {
        let written = self.written();
        let capacity = (self.bytes.len() + need).next_power_of_two().max(64) * 2;
        let mut larger = vec![0; capacity];
        larger[capacity - written..].copy_from_slice(&self.bytes[self.at..]);
        self.at = capacity - written;
        self.bytes = larger;
    }

    pub(crate) fn varint(&mut self, mut number: u64) {
        let mut digits = [0_u8; 10];
        let mut count = 0;
        loop {
            // The mask leaves seven bits, so the cast is exact.
            digits[count] = (number & 0x7f) as u8;
            number >>= 7;
            if number == 0 {
                break;
            }
            digits[count] |= 0x80;
            count += 1;
        }
        self.put(&digits[..=count]);
    }

    /// Writes a varint field.
    pub(crate) fn number(&mut self, field: u32, number: u64) {
        self.varint(number);
        self.varint(u64::from(field) << 3);
    }

    pub(crate) fn double(&mut self, field: u32, number: f64) {
        self.put(&number.to_le_bytes());
        self.varint(u64::from(field) << 3 | 1);
    }

    pub(crate) fn text(&mut self, field: u32, text: &[u8]) {
        self.put(text);
        self.head(field, text.len());
    }

    /// Writes the header of a field that holds all bytes since `mark`, an earlier result of
    /// `written()`.
    pub(crate) fn close(&mut self, field: u32, mark: usize) {
        self.head(field, self.written() - mark);
    }

    /// Writes the tag and length of a length-delimited field.
    pub(crate) fn head(&mut self, field: u32, length: usize) {
        self.varint(length as u64);
        self.varint(u64::from(field) << 3 | 2);
    }
}
