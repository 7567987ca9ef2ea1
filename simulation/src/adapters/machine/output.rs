//! The log files of a simulated machine. Only a workload prints into them.
use super::Machine;
use model::revision::Millis;
use std::path::Path;

impl Machine {
    /// Appends a line to the log of a container, in the format of the CRI.
    pub(crate) fn print(&self, id: &str, time: Millis, line: &str) {
        let mut state = self.lock();
        let sandbox = state.sandboxes.get_mut(super::sandbox_of(id));
        if let Some(container) = sandbox.and_then(|sandbox| sandbox.containers.get_mut(id)) {
            container.log += &format!("{} stdout F {line}\n", time.rfc3339());
        }
    }

    /// What a container has printed, as `kubectl logs --timestamps` shows it.
    pub(crate) fn printed(&self, id: &str) -> String {
        let state = self.lock();
        let sandbox = state.sandboxes.get(super::sandbox_of(id));
        let container = sandbox.and_then(|sandbox| sandbox.containers.get(id));
        container.map(|container| container.log.replace(" stdout F ", " ")).unwrap_or_default()
    }

    /// As `ResourceMeter::read_log`.
    pub(super) fn log_from(
        &self,
        file: &Path,
        offset: u64,
        bytes_max: u64,
    ) -> Option<(u64, Vec<u8>)> {
        let state = self.lock();
        let sandbox =
            state.sandboxes.values().filter(|sandbox| file.starts_with(&sandbox.spec.log_dir));
        let mut containers = sandbox.flat_map(|sandbox| sandbox.containers.values());
        let log =
            containers.find(|container| file.ends_with(&container.spec.log_path))?.log.as_bytes();
        let length = log.len() as u64;
        let start = offset.min(length).max(length.saturating_sub(bytes_max));
        Some((length, log[start as usize..].into()))
    }
}
