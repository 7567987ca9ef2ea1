//! Bounds the disk space and the time that one image may take.
//!
//! Each file counts `IMAGE_FILE_COST_BYTES` more than its size, and layers that the node has
//! already unpacked do not count.
use crate::limits::PULL_TIME_MAX;
use node::image::ImageError;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// What the download or the unpacking of an image has used.
pub(super) struct Budget {
    bytes: AtomicU64,
    /// `None` for an image of the operator, which has no limits.
    gibibytes_max: Option<u32>,
    started: rt::Instant,
    /// The time since then that does not count.
    excluded: Duration,
}

impl Budget {
    pub(super) fn new(gibibytes_max: Option<u32>) -> Self {
        Self {
            bytes: AtomicU64::new(0),
            gibibytes_max,
            started: rt::now(),
            excluded: Duration::ZERO,
        }
    }

    /// Does not count a time in which the work has waited, for example for a download.
    pub(super) fn exclude(&mut self, waited: Duration) {
        self.excluded += waited;
    }

    /// Counts `bytes`, and fails if the image has become too large or too slow.
    pub(super) fn spend(&self, bytes: u64) -> Result<(), ImageError> {
        let Some(gibibytes) = self.gibibytes_max else { return Ok(()) };
        let total = self.bytes.load(Ordering::Relaxed).saturating_add(bytes);
        self.bytes.store(total, Ordering::Relaxed);
        if total > u64::from(gibibytes) << 30 {
            return Err(ImageError::TooLarge { gibibytes });
        }
        if rt::now().since(self.started) > PULL_TIME_MAX + self.excluded {
            return Err(ImageError::TooSlow { minutes: PULL_TIME_MAX.as_secs() / 60 });
        }
        Ok(())
    }
}
