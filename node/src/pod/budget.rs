//! Limits the bytes into which the references of a pod expand.
use super::spec::Pod;
use crate::limits::{EXPANDED_BYTES_MAX, POD_EXPANDED_BYTES_MAX};

/// The bytes that may still be copied for one purpose.
pub struct Budget {
    subject: &'static str,
    limit: usize,
    used: usize,
}

impl Budget {
    /// Creates a budget of `limit` bytes. Its error message begins with `subject`.
    #[must_use]
    pub fn new(subject: &'static str, limit: usize) -> Self {
        Self { subject, limit, used: 0 }
    }

    /// Returns the share of one of the pod's containers.
    #[must_use]
    pub fn of_container(subject: &'static str, pod: &Pod) -> Self {
        let containers = pod.spec.containers.len()
            + pod.spec.init_containers.len()
            + pod.spec.ephemeral_containers.len();
        Self::new(subject, EXPANDED_BYTES_MAX.min(POD_EXPANDED_BYTES_MAX / containers.max(1)))
    }

    /// Counts bytes that are about to be kept.
    ///
    /// # Errors
    /// If they exceed the limit, which the error names.
    pub fn charge(&mut self, bytes: usize) -> Result<(), String> {
        self.used += bytes;
        if self.used > self.limit {
            return Err(format!("{} would exceed the limit of {} bytes", self.subject, self.limit));
        }
        Ok(())
    }
}
