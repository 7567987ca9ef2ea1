//! Collects the events for one write to a watcher. A single event is shared without copying.
use bytes::Bytes;

#[derive(Default)]
pub(super) struct Chunk {
    /// The only event so far.
    single: Bytes,
    many: Vec<u8>,
}

impl Chunk {
    pub(super) fn add(&mut self, frame: Bytes) {
        if self.is_empty() {
            self.single = frame;
        } else {
            self.buffer().extend_from_slice(&frame);
        }
    }

    /// The buffer to which further events are appended.
    pub(super) fn buffer(&mut self) -> &mut Vec<u8> {
        let single = std::mem::take(&mut self.single);
        self.many.extend_from_slice(&single);
        &mut self.many
    }

    pub(super) fn len(&self) -> usize {
        self.single.len() + self.many.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub(super) fn bytes(self) -> Bytes {
        if self.many.is_empty() { self.single } else { self.many.into() }
    }
}

#[cfg(test)]
mod tests {
    use super::Chunk;
    use bytes::Bytes;

    #[test]
    fn one_frame_is_shared_and_several_are_joined() {
        let frame = Bytes::from_static(b"a\n");
        let mut chunk = Chunk::default();
        chunk.add(frame.clone());
        assert_eq!(chunk.bytes().as_ptr(), frame.as_ptr());
        let mut chunk = Chunk::default();
        chunk.add(frame.clone());
        chunk.add(frame);
        chunk.buffer().push(b'b');
        assert_eq!(
            (chunk.len(), chunk.is_empty(), &chunk.bytes()[..]),
            (5, false, &b"a\na\nb"[..])
        );
    }
}
