//! Resolves a container's user and groups from the pod's IDs, or from the image's user and
//! `/etc/passwd`.
//!
//! These cases differ from containerd 1.6:
//! - The container gets the groups that list the image's user in `/etc/group`. containerd 1.6.20
//!   adds those of root instead, unless the pod has `runAsUser`.
//! - A line whose ID is no number is ignored. containerd reads it as 0, so that a damaged line
//!   makes a user root.
//! - An `/etc/group` that names another group after one of the container's GIDs is refused, because
//!   runc would add that group. So is a pipe in place of either file.
//! - An ID above `ID_MAX` is refused. Cut to 32 bits, it could run as root despite `runAsNonRoot`
//!   (CVE-2024-40635).
use crate::image::Image;
use crate::image::layers::{Follow, Layers};
use crate::limits::USER_FILE_BYTES_MAX;
use node::runtime::{ContainerSpec, RuntimeError};
use std::io::{self, Read as _};
use std::os::unix::fs::FileTypeExt as _;
use std::path::Path;

/// The largest UID and GID, as in Kubernetes and runc. The kernel reads 4294967295 as "unchanged".
const ID_MAX: u32 = i32::MAX.unsigned_abs();

/// Returns UID, GID and all groups: the primary one, the pod's, and the user's in the image's
/// `/etc/group`.
///
/// # Errors
/// `Config` if the image's user or group is unknown or out of range, if its files cannot be read,
/// or if `runAsNonRoot` is violated.
pub fn resolve(spec: &ContainerSpec, image: &Image) -> Result<(u32, u32, Vec<u32>), RuntimeError> {
    let passwd = read(image, "/etc/passwd")?;
    let group_file = read(image, "/etc/group")?;
    let (image_user, image_group) = match spec.user {
        Some(_) => ("", ""),
        None => image.config.user.split_once(':').unwrap_or((&image.config.user, "")),
    };
    let unknown = |kind: &str, name: &str, file: &str| {
        RuntimeError::Config(format!("the image's {kind} {name:?} is not in its {file}"))
    };

    let number = if image_user.is_empty() { Some(0) } else { image_user.parse().ok() };
    let (user, account) = match spec.user.or(number) {
        Some(user) => (user, lines(&passwd).find(|line| line.id == user)),
        None => {
            let account = lines(&passwd).find(|line| line.name == image_user);
            let account = account.ok_or_else(|| unknown("user", image_user, "/etc/passwd"))?;
            (account.id, Some(account))
        }
    };
    let group = match spec.group.or(image_group.parse().ok()) {
        Some(group) => group,
        None if image_group.is_empty() => {
            account.and_then(|account| account.fourth.parse().ok()).unwrap_or(0)
        }
        None => {
            let line = lines(&group_file).find(|line| line.name == image_group);
            line.ok_or_else(|| unknown("group", image_group, "/etc/group"))?.id
        }
    };
    if spec.must_not_be_root && user == 0 {
        let message = match spec.user {
            Some(_) => "container's runAsUser breaks non-root policy",
            None => "container has runAsNonRoot and image will run as root",
        };
        return Err(RuntimeError::Config(message.into()));
    }

    // Never empty: without groups of its own a process would keep those of the agent.
    let mut groups = vec![group];
    groups.extend(&spec.groups);
    if let Some(Line { name, .. }) = account
        && !spec.groups_strict
    {
        // containerd takes the group with the user's name for the primary one, and skips it.
        let is_member = |line: &Line<'_>| {
            line.name != name && line.fourth.split(',').any(|member| member == name)
        };
        groups.extend(lines(&group_file).filter(is_member).map(|line| line.id));
    }
    groups.sort_unstable();
    groups.dedup();
    // runc looks each of these numbers up as a name first.
    let is_misleading = |line: &Line<'_>| {
        line.name.parse().is_ok_and(|id| id != line.id && groups.binary_search(&id).is_ok())
    };
    if let Some(Line { name, id, .. }) = lines(&group_file).find(is_misleading) {
        return Err(RuntimeError::Config(format!(
            "the image's /etc/group gives the name {name} to the group {id}: rename that group"
        )));
    }
    match groups.last().max(Some(&user)).copied().filter(|id| *id > ID_MAX) {
        Some(id) => Err(RuntimeError::Config(format!(
            "the image's user or group {id} is out of range: it must be at most {ID_MAX}"
        ))),
        None => Ok((user, group, groups)),
    }
}

/// A line of `/etc/passwd` or `/etc/group`.
#[derive(Clone, Copy)]
struct Line<'a> {
    name: &'a str,
    id: u32,
    /// The primary group of a user, or the members of a group.
    fourth: &'a str,
}

/// The lines that have a name and an ID.
fn lines(text: &str) -> impl Iterator<Item = Line<'_>> {
    // The C library skips malformed lines too. The caller refuses a name that it does not find.
    text.lines().filter_map(|line| {
        let mut fields = line.trim().split(':');
        let name = fields.next().filter(|name| !name.is_empty() && !name.starts_with('#'))?;
        let id = fields.nth(1)?.parse().ok()?;
        Some(Line { name, id, fourth: fields.next().unwrap_or_default() })
    })
}

/// The text of a file in the image; empty if there is no such file.
fn read(image: &Image, path: &str) -> Result<String, RuntimeError> {
    let mut bytes = Vec::new();
    let layers = Layers(&image.lowers);
    let result = layers.open(Path::new(path)).and_then(|file| {
        let Some(file) = file else {
            // runc would wait for a pipe.
            let node = layers.resolve(Path::new(path), Follow::All)?.node;
            return match node.is_some_and(|node| node.meta.file_type().is_fifo()) {
                true => Err(io::Error::other("it is a named pipe")),
                false => Ok(()),
            };
        };
        if file.take(USER_FILE_BYTES_MAX + 1).read_to_end(&mut bytes)? as u64 > USER_FILE_BYTES_MAX
        {
            return Err(io::Error::other(format!("it is larger than {USER_FILE_BYTES_MAX} bytes")));
        }
        Ok(())
    });
    result.map_err(|error| {
        RuntimeError::Config(format!("cannot read the image's {path}: {error}"))
    })?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::image::ImageConfig;

    #[test]
    fn symlinks_lead_to_files_of_the_image_and_never_of_the_host() {
        let dir = tempfile::tempdir().expect("a directory");
        let [host, lower, upper] = ["host", "lower", "upper"].map(|name| dir.path().join(name));
        let write_passwd = |dir: &Path, line: &str| {
            std::fs::create_dir_all(dir).expect("a directory");
            std::fs::write(dir.join("passwd"), line).expect("a file");
        };
        write_passwd(&host, "app:x:7:666::/:/bin/sh");
        write_passwd(&lower.join("store"), "app:x:7:8::/:/bin/sh");
        std::fs::create_dir(&upper).expect("a directory");
        let image = Image { lowers: vec![upper.clone(), lower], ..Image::default() };
        let spec = ContainerSpec { user: Some(7), ..ContainerSpec::default() };

        for (target, group) in [(&*host, 0), (Path::new("../host"), 0), (Path::new("/store"), 8)] {
            std::os::unix::fs::symlink(target, upper.join("etc")).expect("a symlink");
            assert_eq!(resolve(&spec, &image).expect("resolves").1, group, "{target:?}");
            std::fs::remove_file(upper.join("etc")).expect("removes");
        }
    }

    #[test]
    fn files_that_would_mislead_or_block_runc_are_refused() {
        let dir = tempfile::tempdir().expect("a directory");
        let image = Image { lowers: vec![dir.path().to_owned()], ..Image::default() };
        let spec = ContainerSpec { groups: vec![2_000], ..ContainerSpec::default() };
        let error = || resolve(&spec, &image).expect_err("it is refused").to_string();
        std::fs::create_dir(dir.path().join("etc")).expect("makes");
        std::fs::write(dir.path().join("etc/group"), "2000:x:6:\n").expect("writes");
        assert!(error().contains("name 2000 to the group 6"));
        let mode = nix::sys::stat::Mode::S_IRUSR;
        nix::unistd::mkfifo(&dir.path().join("etc/passwd"), mode).expect("makes");
        assert!(error().contains("/etc/passwd: it is a named pipe"));
    }

    #[test]
    fn users_and_groups_resolve_by_number_or_name_and_run_as_non_root_is_enforced() {
        let dir = tempfile::tempdir().expect("a directory");
        std::fs::create_dir(dir.path().join("etc")).expect("makes");
        std::fs::write(
            dir.path().join("etc/passwd"),
            "root:x:0:0::/:/bin/sh\napp:x:1001:1002::/:/bin/sh\nodd\n",
        )
        .expect("writes");
        std::fs::write(
            dir.path().join("etc/group"),
            "web:x:33:\nmail:x:8:web,app\nadm:x:4:root,app\n",
        )
        .expect("writes");
        let image = |user: &str| Image {
            config: ImageConfig { user: user.into(), ..ImageConfig::default() },
            lowers: vec![dir.path().to_owned()],
            ..Image::default()
        };
        let ask = |user: &str, spec: ContainerSpec| {
            resolve(&spec, &image(user))
                .map(|(user, group, _)| (user, group))
                .map_err(|error| error.to_string())
        };
        let spec = ContainerSpec::default;
        assert_eq!(ask("", spec()), Ok((0, 0)));
        assert_eq!(ask("app", spec()), Ok((1001, 1002)));
        assert_eq!(ask("app:web", spec()), Ok((1001, 33)));
        assert_eq!(ask("7:8", spec()), Ok((7, 8)));
        assert_eq!(
            ask("app", ContainerSpec { user: Some(5), group: Some(6), ..spec() }),
            Ok((5, 6))
        );
        let groups = |spec| resolve(&spec, &image("app")).map(|(_, _, groups)| groups).ok();
        let asked = ContainerSpec { groups: vec![2_000, 4], ..spec() };
        assert_eq!(groups(asked.clone()), Some(vec![4, 8, 1_002, 2_000]));
        assert_eq!(
            groups(ContainerSpec { groups_strict: true, ..asked }),
            Some(vec![4, 1_002, 2_000])
        );
        assert_eq!(
            groups(ContainerSpec { user: Some(7), group: Some(9), ..spec() }),
            Some(vec![9])
        );
        assert!(ask("4294967295", spec()).is_err_and(|error| error.contains("out of range")));
        assert!(ask("nobody", spec()).is_err_and(|error| error.contains("passwd")));
        assert!(
            ask("", ContainerSpec { must_not_be_root: true, ..spec() })
                .is_err_and(|error| error.contains("runAsNonRoot"))
        );
    }
}
