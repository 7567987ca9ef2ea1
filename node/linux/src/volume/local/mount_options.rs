//! Reads the `mountOptions` of a volume that is a directory. A bind mount has only the options
//! that mount(8) calls independent of the file system.
use api::typed::core_v1::PersistentVolume;
use nix::mount::MsFlags;
use node::volume::DriverError;

/// Each option that sets a flag, and the option that clears it.
const OPTIONS: [(MsFlags, &str, &str); 8] = [
    (MsFlags::MS_RDONLY, "ro", "rw"),
    (MsFlags::MS_NOSUID, "nosuid", "suid"),
    (MsFlags::MS_NODEV, "nodev", "dev"),
    (MsFlags::MS_NOEXEC, "noexec", "exec"),
    (MsFlags::MS_NOATIME, "noatime", "atime"),
    (MsFlags::MS_NODIRATIME, "nodiratime", "diratime"),
    (MsFlags::MS_RELATIME, "relatime", "norelatime"),
    (MsFlags::MS_STRICTATIME, "strictatime", "nostrictatime"),
];

/// Returns the flags of the volume's bind mount. As for mount(8), a later option wins.
///
/// # Errors
/// If a bind mount cannot have one of the options.
pub(super) fn flags(volume: PersistentVolume<'_>) -> Result<MsFlags, DriverError> {
    let mut flags = MsFlags::empty();
    let options = volume.spec().mount_options().iter().flat_map(|options| options.split(','));
    for option in options.filter(|option| !matches!(*option, "" | "bind" | "defaults")) {
        let known = OPTIONS.iter().find(|(_, sets, clears)| option == *sets || option == *clears);
        let Some((flag, sets, _)) = known else {
            let volume = volume.metadata().name().to_owned();
            return Err(DriverError::MountOption { volume, option: option.to_owned() });
        };
        flags.set(*flag, option == *sets);
    }
    Ok(flags)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn later_options_win_and_those_of_a_file_system_are_refused() {
        let read = |options: &[&str]| {
            flags(PersistentVolume::new(&json!({"spec": {"mountOptions": options}}))).ok()
        };
        assert_eq!(read(&["defaults"]), Some(MsFlags::empty()));
        assert_eq!(read(&["ro,nodev", "rw"]), Some(MsFlags::MS_NODEV));
        assert_eq!(read(&["exec", "noexec"]), Some(MsFlags::MS_NOEXEC));
        assert_eq!(read(&["ro", "uid=7"]), None);
    }
}
