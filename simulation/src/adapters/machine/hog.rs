//! The commands with which a simulated container uses up the disk or the memory.
use crate::world::clock::Nanos;
use std::time::Duration;

/// A container that uses a resource up.
#[derive(Clone, Copy)]
pub(super) struct Hog {
    pub(super) resource: Resource,
    pub(super) from: Nanos,
    pub(super) within: Duration,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Resource {
    Disk,
    Memory,
}

impl Hog {
    pub(super) fn read(command: &[String], from: Nanos) -> Option<Self> {
        let [program, millis] = command else { return None };
        let resource = match program.as_str() {
            "fill" => Resource::Disk,
            "allocate" => Resource::Memory,
            _ => return None,
        };
        Some(Self { resource, from, within: Duration::from_millis(millis.parse().ok()?) })
    }
}
