//! Resolves a container's user and groups from the pod's IDs, or from the image's user and
//! `/etc/passwd`.
use crate::image::Image;
use node::runtime::{ContainerSpec, RuntimeError};
use std::path::PathBuf;

/// Returns UID, GID and all groups: the primary one, the pod's, and the user's in the image's
/// `/etc/group`.
///
/// # Errors
/// `Config` if the image's user or group is unknown, or `runAsNonRoot` is violated.
pub fn resolve(spec: &ContainerSpec, image: &Image) -> Result<(u32, u32, Vec<u32>), RuntimeError> {
    let (name, group) = image.config.user.split_once(':').unwrap_or((&image.config.user, ""));
    let (user, primary) = match spec.user {
        Some(user) => (
            user,
            entry(&image.lowers, "etc/passwd", |fields| {
                fields.get(2) == Some(&user.to_string().as_str())
            })
            .map_or(0, |(_, group)| group),
        ),
        None if name.is_empty() => (0, 0),
        None => match name.parse::<u32>() {
            Ok(user) => (
                user,
                entry(&image.lowers, "etc/passwd", |fields| fields.get(2) == Some(&name))
                    .map_or(0, |(_, group)| group),
            ),
            Err(_) => entry(&image.lowers, "etc/passwd", |fields| fields.first() == Some(&name))
                .ok_or_else(|| {
                    RuntimeError::Config(format!(
                        "the image's user {name:?} is not in its /etc/passwd"
                    ))
                })?,
        },
    };
    let group = match (spec.group, spec.user, group) {
        (Some(group), _, _) => group,
        (None, None, group) if !group.is_empty() => match group.parse() {
            Ok(group) => group,
            Err(_) => {
                let found =
                    entry(&image.lowers, "etc/group", |fields| fields.first() == Some(&group));
                found
                    .ok_or_else(|| {
                        RuntimeError::Config(format!(
                            "the image's group {group:?} is not in its /etc/group"
                        ))
                    })?
                    .0
            }
        },
        _ => primary,
    };
    if spec.must_not_be_root && user == 0 {
        return Err(RuntimeError::Config(
            "container has runAsNonRoot and image will run as root".into(),
        ));
    }
    // Never empty: without groups of its own a process would keep those of the agent.
    let mut groups = vec![group];
    groups.extend(&spec.groups);
    if !spec.groups_strict {
        groups.extend(memberships(&image.lowers, user));
    }
    groups.sort_unstable();
    groups.dedup();
    Ok((user, group, groups))
}

/// The groups that name the user as a member.
fn memberships(lowers: &[PathBuf], user: u32) -> Vec<u32> {
    let (users, groups) = (
        text(lowers, "etc/passwd").unwrap_or_default(),
        text(lowers, "etc/group").unwrap_or_default(),
    );
    let number = user.to_string();
    let name = users.lines().find_map(|line| match line.split(':').collect::<Vec<_>>()[..] {
        [name, _, found, ..] if found == number => Some(name),
        _ => None,
    });
    let member = |line: &str| match line.split(':').collect::<Vec<_>>()[..] {
        [_, _, group, members] if members.split(',').any(|member| Some(member) == name) => {
            group.parse().ok()
        }
        _ => None,
    };
    groups.lines().filter_map(member).collect()
}

/// The numbers in the third and fourth field of the first line that fits.
fn entry(lowers: &[PathBuf], file: &str, fits: impl Fn(&[&str]) -> bool) -> Option<(u32, u32)> {
    text(lowers, file)?.lines().find_map(|line| {
        let fields: Vec<&str> = line.split(':').collect();
        let number = |at: usize| fields.get(at).and_then(|field| field.parse().ok());
        if fits(&fields) { Some((number(2)?, number(3).unwrap_or(0))) } else { None }
    })
}

/// A file of the image.
fn text(lowers: &[PathBuf], file: &str) -> Option<String> {
    lowers.iter().find_map(|lower| {
        let path = lower.join(file);
        // Do not follow a symlink: it could point to any file of the host.
        let plain = std::fs::symlink_metadata(&path)
            .is_ok_and(|meta| meta.is_file() && meta.len() < 1 << 20);
        plain.then(|| std::fs::read_to_string(path).ok()).flatten()
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::image::ImageConfig;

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
        assert!(ask("nobody", spec()).is_err_and(|error| error.contains("passwd")));
        assert!(
            ask("", ContainerSpec { must_not_be_root: true, ..spec() })
                .is_err_and(|error| error.contains("runAsNonRoot"))
        );
    }
}
