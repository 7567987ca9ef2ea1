//! What the commands for named clusters ask of this machine. Only Linux runs nodes itself.
#[cfg(target_os = "linux")]
mod linux;
#[cfg(not(target_os = "linux"))]
mod other;

#[cfg(target_os = "linux")]
pub(crate) use linux::{
    lacks_capabilities, obstacle_to_containers, remove_pods, remove_tree, used_ranges,
};
#[cfg(not(target_os = "linux"))]
pub(crate) use other::{
    lacks_capabilities, obstacle_to_containers, remove_pods, remove_tree, used_ranges,
};

/// Whether members and nodes can run here. If not, clusters run only in containers.
pub(crate) fn runs_servers() -> bool {
    rt::os::is_linux()
}
