//! The items of the module `linux`, for a system on which clusters run only in containers.
use crate::failure::Failure;
use api::pod_range::Cidr;
use std::io;
use std::path::Path;

pub(crate) fn obstacle_to_containers() -> Option<&'static str> {
    Some("this is no Linux")
}

pub(crate) fn lacks_capabilities() -> bool {
    false
}

/// Each container has its own ranges.
pub(crate) async fn used_ranges() -> Result<Vec<Cidr>, Failure> {
    Ok(Vec::new())
}

pub(crate) async fn remove_pods(_: &Path) -> Result<(), Failure> {
    Ok(())
}

pub(crate) fn remove_tree(path: &Path) -> io::Result<()> {
    if path.is_dir() { std::fs::remove_dir_all(path) } else { std::fs::remove_file(path) }
}
