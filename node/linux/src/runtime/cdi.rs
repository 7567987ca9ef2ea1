//! Adds the devices of plug-ins to a runtime spec. Some are described by files of the Container
//! Device Interface (CDI 1.0).
use super::devices;
use crate::context::Context as _;
use crate::tree;
use nix::sys::stat::{major, minor};
use node::runtime::{DeviceFile, DeviceGrant, RuntimeError};
use serde::Deserialize;
use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

/// A later directory takes precedence.
pub(super) const DIRS: [&str; 2] = ["/etc/cdi", "/var/run/cdi"];

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct CdiFile {
    kind: String,
    devices: Vec<CdiDevice>,
    container_edits: ContainerEdits,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct CdiDevice {
    name: String,
    container_edits: ContainerEdits,
}

/// An edit that is unknown here makes its file unusable.
#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
struct ContainerEdits {
    env: Vec<String>,
    device_nodes: Vec<DeviceNode>,
    mounts: Vec<CdiMount>,
    hooks: Vec<CdiHook>,
    additional_gids: Vec<u32>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct DeviceNode {
    path: String,
    host_path: Option<PathBuf>,
    r#type: Option<String>,
    major: Option<u64>,
    minor: u64,
    file_mode: Option<u32>,
    permissions: String,
    uid: Option<u32>,
    gid: Option<u32>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct CdiMount {
    host_path: String,
    container_path: String,
    r#type: Option<String>,
    options: Vec<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct CdiHook {
    hook_name: String,
    #[serde(flatten)]
    fields: Map<String, Value>,
}

pub(super) fn apply(
    spec: &mut Value,
    grants: &[DeviceGrant],
    dirs: &[&str],
) -> Result<(), RuntimeError> {
    let mut names = BTreeSet::new();
    for grant in grants {
        for file in &grant.files {
            add_device_file(spec, file)?;
        }
        names.extend(grant.cdi_names.iter().map(String::as_str));
        for (name, value) in &grant.annotations {
            if name.starts_with("cdi.k8s.io/") {
                names.extend(value.split(','));
            } else {
                spec["annotations"][name] = value.as_str().into();
            }
        }
    }
    if names.is_empty() {
        return Ok(());
    }

    let (files, problems) = read_files(dirs);
    let mut devices = BTreeMap::new();
    for (at, file) in files.iter().enumerate() {
        devices.extend(
            file.devices.iter().map(|one| (format!("{}={}", file.kind, one.name), (at, one))),
        );
    }
    let mut used_files = BTreeSet::new();
    for name in names {
        let unknown = || format!("no file in {dirs:?} describes the CDI device {name}{problems}");
        let (at, device) = devices.get(name).ok_or_else(|| RuntimeError::Config(unknown()))?;
        if used_files.insert(at) {
            files[*at].container_edits.add_to(spec)?;
        }
        device.container_edits.add_to(spec)?;
    }
    Ok(())
}

/// Adds the device that a plug-in names by its path. A directory, such as `/dev/snd`, stands for
/// all devices below it.
fn add_device_file(spec: &mut Value, file: &DeviceFile) -> Result<(), RuntimeError> {
    let sources = match file.source.is_dir() {
        true => devices::below(&file.source)?.into_iter().map(|(path, _)| path).collect(),
        false => vec![file.source.clone()],
    };
    for source in sources {
        let mut target = PathBuf::from(&file.target);
        target.extend(source.iter().skip(file.source.iter().count()));
        let node = DeviceNode {
            path: target.display().to_string(),
            host_path: Some(source),
            permissions: file.permissions.clone(),
            ..DeviceNode::default()
        };
        node.add_to(spec)?;
    }
    Ok(())
}

/// Also returns words about the unreadable files, which affect only their own devices.
fn read_files(dirs: &[&str]) -> (Vec<CdiFile>, String) {
    let mut files = Vec::new();
    let mut problems = String::new();
    for dir in dirs {
        let paths = match tree::entries(dir.as_ref()) {
            Ok(paths) => BTreeSet::from_iter(paths),
            Err(error) => {
                problems += &format!("; {error}");
                continue;
            }
        };
        for path in paths
            .iter()
            .filter(|path| path.extension().is_some_and(|end| end == "json" || end == "yaml"))
        {
            let read = || -> Result<CdiFile, Box<dyn std::error::Error>> {
                let parsed = api::codec::yaml::parse_file(&rt::input::read_text(path)?)?;
                Ok(serde_json::from_value(parsed.value)?)
            };
            match read() {
                Ok(file) => files.push(file),
                Err(error) => problems += &format!("; {} is invalid: {error}", path.display()),
            }
        }
    }
    (files, problems)
}

impl ContainerEdits {
    fn add_to(&self, spec: &mut Value) -> Result<(), RuntimeError> {
        for variable in &self.env {
            let env = list(&mut spec["process"]["env"]);
            env.retain(|known| {
                known.as_str().and_then(|text| text.split('=').next()) != variable.split('=').next()
            });
            env.push(variable.as_str().into());
        }
        for mount in &self.mounts {
            list(&mut spec["mounts"]).push(json!({
                "destination": mount.container_path, "source": mount.host_path,
                "type": mount.r#type.as_deref().unwrap_or("bind"), "options": mount.options,
            }));
        }
        for hook in &self.hooks {
            list(&mut spec["hooks"][&hook.hook_name]).push(hook.fields.clone().into());
        }
        let groups = self.additional_gids.iter().filter(|group| **group != 0);
        list(&mut spec["process"]["user"]["additionalGids"])
            .extend(groups.map(|group| json!(group)));
        self.device_nodes.iter().try_for_each(|node| node.add_to(spec))
    }
}

impl DeviceNode {
    /// The container's user owns the file, unless the description names another.
    fn add_to(&self, spec: &mut Value) -> Result<(), RuntimeError> {
        let (mut device, mode) = match (&self.r#type, self.major) {
            (Some(kind), Some(major)) => {
                (json!({"type": kind, "major": major, "minor": self.minor}), 0o666)
            }
            _ => {
                let source = self.host_path.as_deref().unwrap_or(Path::new(&self.path));
                let meta = source.metadata().at(source)?;
                let kind = match meta.file_type() {
                    kind if kind.is_char_device() => "c",
                    kind if kind.is_block_device() => "b",
                    _ => return Err(RuntimeError::Config(format!("{source:?} is not a device"))),
                };
                let number = meta.rdev();
                (json!({"type": kind, "major": major(number), "minor": minor(number)}), meta.mode())
            }
        };
        let mut rule = device.clone();
        rule["allow"] = true.into();
        rule["access"] = if self.permissions.is_empty() { "rwm" } else { &self.permissions }.into();
        list(&mut spec["linux"]["resources"]["devices"]).push(rule);

        device["path"] = self.path.as_str().into();
        device["fileMode"] = (self.file_mode.unwrap_or(mode) & 0o777).into();
        for (field, id) in [("uid", self.uid), ("gid", self.gid)] {
            device[field] = id.map_or_else(|| spec["process"]["user"][field].clone(), Value::from);
        }
        let devices = list(&mut spec["linux"]["devices"]);
        devices.retain(|known| known["path"] != self.path);
        devices.push(device);
        Ok(())
    }
}

fn list(value: &mut Value) -> &mut Vec<Value> {
    if !value.is_array() {
        *value = json!([]);
    }
    value.as_array_mut().expect("it is a list now")
}
