//! The files of config map, secret, downward API and projected volumes: path to bytes and mode.
//! Pure.
use super::budget::Budget;
use super::env::{self, Sources, TokenKey};
use super::resources::memory_bytes;
use super::spec::{Container, FileItem, FileSource, Pod, Projected, TokenSource, Volume};
use crate::limits::{POD_VOLUMES_BYTES_MAX, POD_VOLUMES_BYTES_MIN, VOLUME_BYTES_MAX};
use api::typed::core_v1::ConfigMap;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The kernel's memory for a file or directory in a tmpfs, with its link, and the unit of content.
const INODE_BYTES: usize = 2048;
const PAGE_BYTES: usize = 4096;

/// The files of a volume, by their relative paths.
pub type Files = BTreeMap<String, File>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct File {
    pub bytes: Vec<u8>,
    pub mode: u32,
    /// The user that owns the file; `None` for the agent's.
    pub owner: Option<u32>,
}

impl File {
    fn new(bytes: Vec<u8>, mode: u32) -> Self {
        Self { bytes, mode, owner: None }
    }
}

struct Tree {
    files: Files,
    budget: Budget,
}

/// Returns the files of `volume`, or `None` if its type has no generated files.
///
/// # Errors
/// If a required source is missing, an item's path leaves the volume, or the files are too large.
pub fn render(pod: &Pod, volume: &Volume, sources: &Sources) -> Result<Option<Files>, String> {
    let limit = VOLUME_BYTES_MAX.min(bytes_of_pod(pod) / pod.spec.volumes.len().max(1));
    let mut files = Tree { files: Files::new(), budget: Budget::new("the volume's files", limit) };
    if let Some(source) = &volume.config_map {
        add_object(
            source,
            &source.name,
            "configmap",
            &sources.config_maps,
            mode(source.default_mode),
            &mut files,
        )?;
    } else if let Some(source) = &volume.secret {
        let name = if source.secret_name.is_empty() { &source.name } else { &source.secret_name };
        add_object(
            source,
            name,
            "secret",
            &sources.secrets,
            mode(source.default_mode),
            &mut files,
        )?;
    } else if let Some(source) = &volume.downward_api {
        add_downward_api(pod, source, sources, mode(source.default_mode), &mut files)?;
    } else if let Some(projected) = &volume.projected {
        add_projection(pod, projected, sources, &mut files)?;
    } else {
        return Ok(None);
    }
    Ok(Some(files.files))
}

/// Returns the limit for the files of all the pod's volumes. The kernel charges these files to the
/// agent, so they may not take more than the pod itself.
fn bytes_of_pod(pod: &Pod) -> usize {
    let mut limits =
        pod.spec.containers.iter().map(|container| memory_bytes(&container.resources.limits));
    let sum = || limits.try_fold(0_u64, |sum, limit| sum.checked_add(limit?));
    let limit = memory_bytes(&pod.spec.resources.limits).or_else(sum);
    let limit = limit.and_then(|bytes| usize::try_from(bytes).ok()).unwrap_or(usize::MAX);
    limit.clamp(POD_VOLUMES_BYTES_MIN, POD_VOLUMES_BYTES_MAX)
}

fn mode(mode: Option<u32>) -> u32 {
    mode.unwrap_or(0o644) & 0o777
}

fn add_projection(
    pod: &Pod,
    projected: &Projected,
    sources: &Sources,
    files: &mut Tree,
) -> Result<(), String> {
    let mode = mode(projected.default_mode);
    for projection in &projected.sources {
        if let Some(kind) = projection.other.keys().next() {
            return Err(format!("{kind} is not supported by this node"));
        }
        if let Some(source) = &projection.config_map {
            add_object(source, &source.name, "configmap", &sources.config_maps, mode, files)?;
        }
        if let Some(source) = &projection.secret {
            add_object(source, &source.name, "secret", &sources.secrets, mode, files)?;
        }
        if let Some(source) = &projection.downward_api {
            add_downward_api(pod, source, sources, mode, files)?;
        }
        if let Some(source) = &projection.service_account_token {
            let token = sources
                .tokens
                .get(&key(source))
                .ok_or("the service account token has not been issued yet")?;
            let owner = common_user(pod);
            // The volume's writer lets an `fsGroup` read the file.
            let private = owner.is_some() || pod.spec.security_context.fs_group.is_some();
            let mode = if private { 0o600 } else { mode };
            add_file(&source.path, File { bytes: token.clone().into_bytes(), mode, owner }, files)?;
        }
    }
    Ok(())
}

/// Returns the `runAsUser` of the pod's containers, if all have the same (kubelet: `FsUserFrom`).
fn common_user(pod: &Pod) -> Option<u32> {
    let of_pod = pod.spec.security_context.run_as_user;
    let mut users = pod
        .spec
        .all_containers()
        .map(|container| container.security_context.run_as_user.or(of_pod));
    let first = users.next()?;
    if users.all(|user| user == first) { first } else { None }
}

/// The default of `expirationSeconds`, as in Kubernetes.
pub(crate) const TOKEN_SECONDS: u64 = 3_600;

fn key(source: &TokenSource) -> TokenKey {
    TokenKey {
        audience: source.audience.clone(),
        seconds: source.expiration_seconds.unwrap_or(TOKEN_SECONDS),
    }
}

/// Returns the service account tokens that the pod's volumes need.
#[must_use]
pub fn tokens(pod: &Pod) -> BTreeSet<TokenKey> {
    let sources = pod
        .spec
        .volumes
        .iter()
        .filter_map(|volume| volume.projected.as_ref())
        .flat_map(|all| &all.sources);
    sources.filter_map(|source| source.service_account_token.as_ref()).map(key).collect()
}

/// Adds the files of a ConfigMap or Secret: the listed items, or else one for each key.
fn add_object(
    source: &FileSource,
    name: &str,
    kind: &str,
    objects: &BTreeMap<String, Arc<Value>>,
    mode: u32,
    files: &mut Tree,
) -> Result<(), String> {
    let Some(object) = objects.get(name) else {
        return if source.optional { Ok(()) } else { Err(format!("{kind} \"{name}\" not found")) };
    };
    let binary = ConfigMap::new(object).binary_data();
    if source.items.is_empty() {
        for (key, bytes) in bytes(object) {
            add_file(&key, File::new(bytes, mode), files)?;
        }
        return Ok(());
    }
    for item in &source.items {
        let decoded = binary.get(&item.key).and_then(|text| STANDARD.decode(text).ok());
        match decoded.or_else(|| env::entry(object, &item.key)) {
            Some(bytes) => add_file(
                &item.path,
                File::new(bytes, item.mode.map_or(mode, |mode| mode & 0o777)),
                files,
            )?,
            None if source.optional => {}
            None if kind == "secret" => {
                return Err(format!("references non-existent secret key: {}", item.key));
            }
            None => {
                return Err(format!("configmap references non-existent config key: {}", item.key));
            }
        }
    }
    Ok(())
}

fn add_downward_api(
    pod: &Pod,
    source: &FileSource,
    sources: &Sources,
    mode: u32,
    files: &mut Tree,
) -> Result<(), String> {
    let none = Container::default();
    for FileItem { path, mode: own, field_ref, resource_field_ref, .. } in &source.items {
        let text = match (field_ref, resource_field_ref) {
            (Some(field), _) => env::field(pod, &field.field_path, sources)?,
            (None, Some(resource)) => env::resource(pod, &none, resource, sources)?,
            (None, None) => return Err(format!("downward API item {path} names no field")),
        };
        add_file(path, File::new(text.into_bytes(), own.map_or(mode, |mode| mode & 0o777)), files)?;
    }
    Ok(())
}

/// Adds a file whose path stays inside the volume, and charges the memory that it takes in a tmpfs.
fn add_file(path: &str, file: File, files: &mut Tree) -> Result<(), String> {
    // The API accepts a path such as `./a//b/`.
    let names: Vec<_> = path.split('/').filter(|name| !matches!(*name, "" | ".")).collect();
    let is_inside = !path.starts_with('/') && !names.contains(&"..");
    // The names that begin with two dots belong to the volume's writer.
    if !is_inside || names.first().is_none_or(|name| name.starts_with("..")) || path.contains('\0')
    {
        return Err(format!("{path:?} is not a path inside the volume"));
    }
    let inodes = names.len() * INODE_BYTES;
    files.budget.charge(inodes + path.len() + file.bytes.len().next_multiple_of(PAGE_BYTES))?;
    files.files.insert(names.join("/"), file);
    Ok(())
}

/// Returns the `data` and `binaryData` of a ConfigMap, or the `data` of a Secret.
fn bytes(object: &Value) -> BTreeMap<String, Vec<u8>> {
    let binary = ConfigMap::new(object).binary_data().iter();
    // The API server accepts only valid base64.
    let binary =
        binary.filter_map(|(key, text)| Some((key.to_owned(), STANDARD.decode(text).ok()?)));
    env::data(object).chain(binary).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn files(volume: Value) -> Result<Option<Files>, String> {
        let pod = Pod::read(
            &json!({"metadata": {"name": "p", "namespace": "d", "uid": "u", "labels": {"a": "1"}},
            "spec": {"containers": [{"name": "c"}], "volumes": [volume]}}),
        )?;
        let sources = Sources {
            config_maps: [(
                "m".into(),
                json!({
                    "kind": "ConfigMap",
                    "data": {"a": "1", "b": "2"},
                    "binaryData": {"c": "AAE="},
                })
                .into(),
            )]
            .into(),
            tokens: [(TokenKey { audience: String::new(), seconds: 3_600 }, "t".to_owned())].into(),
            secrets: [("s".into(), json!({"kind": "Secret", "data": {"k": "aGk="}}).into())].into(),
            ..Sources::default()
        };
        render(&pod, &pod.spec.volumes[0], &sources)
    }

    #[test]
    fn each_volume_source_renders_its_files() {
        let all =
            files(json!({"name": "v", "configMap": {"name": "m"}})).expect("made").expect("files");
        assert_eq!(all.keys().collect::<Vec<_>>(), ["a", "b", "c"]);
        assert_eq!(all["c"], File::new(vec![0, 1], 0o644));
        let one = files(json!({
            "name": "v",
            "secret": {
                "secretName": "s", "defaultMode": 256,
                "items": [{"key": "k", "path": "x/y"}],
            },
        }));
        assert_eq!(one.expect("made").expect("files")["x/y"], File::new(b"hi".to_vec(), 0o400));
        let many = files(json!({
            "name": "v",
            "projected": {
                "sources": [
                    {"configMap": {"name": "m", "items": [{"key": "a", "path": "a"}]}},
                    {
                        "downwardAPI": {
                            "items": [{
                                "path": "labels",
                                "fieldRef": {"fieldPath": "metadata.labels"},
                            }]
                        }
                    },
                    {"serviceAccountToken": {"path": "token"}},
                ]
            },
        }));
        let many = many.expect("made").expect("files");
        assert_eq!(many.keys().collect::<Vec<_>>(), ["a", "labels", "token"]);
        let other = json!({
            "name": "v",
            "projected": {"sources": [{"serviceAccountToken": {"path": "token", "audience": "x"}}]},
        });
        assert!(files(other).expect_err("not there").contains("has not been issued yet"));
        assert_eq!(many["labels"].bytes, b"a=\"1\"");
        assert_eq!(files(json!({"name": "v", "emptyDir": {}})), Ok(None));
    }

    #[test]
    fn invalid_sources_are_errors() {
        let table = [
            (json!({"name": "v", "configMap": {"name": "none"}}), "not found"),
            (
                json!({
                    "name": "v",
                    "configMap": {"name": "m", "items": [{"key": "z", "path": "z"}]},
                }),
                "config key: z",
            ),
            (
                json!({
                    "name": "v",
                    "configMap": {"name": "m", "items": [{"key": "a", "path": "../a"}]},
                }),
                "not a path",
            ),
            (
                json!({
                    "name": "v",
                    "configMap": {"name": "m", "items": [{"key": "a", "path": "/a"}]},
                }),
                "not a path",
            ),
        ];
        let unknown = json!([
            {"configMap": {"name": "m"}},
            {"clusterTrustBundle": {"name": "b", "path": "ca.crt"}},
        ]);
        let unknown = (
            json!({"name": "v", "projected": {"sources": unknown}}),
            "clusterTrustBundle is not supported",
        );
        for (volume, expected) in table.into_iter().chain([unknown]) {
            assert!(files(volume).expect_err("bad").contains(expected), "{expected}");
        }
        assert_eq!(
            files(json!({"name": "v", "configMap": {"name": "none", "optional": true}})),
            Ok(Some(Files::new()))
        );
    }

    #[test]
    fn small_files_and_their_directories_are_charged_what_they_cost_the_kernel() {
        for (count, depth, fits) in [(5_000, 0, true), (6_000, 0, false), (100, 200, false)] {
            let item = |at| json!({"key": "a", "path": format!("{at}{}", "/a".repeat(depth))});
            let items: Vec<Value> = (0..count).map(item).collect();
            let volume = json!({"name": "v", "configMap": {"name": "m", "items": items}});
            assert_eq!(files(volume).is_ok(), fits, "{count}");
        }
    }

    #[test]
    fn the_files_of_a_pod_stay_within_its_memory_limit() {
        for (limit, mebibytes) in [("1Mi", 16), ("20Mi", 40), ("1Gi", 256)] {
            let container =
                |name| json!({"name": name, "resources": {"limits": {"memory": limit}}});
            let containers = [container("a"), container("b")];
            let metadata = json!({"name": "p", "namespace": "d", "uid": "u"});
            let pod = json!({"metadata": metadata, "spec": {"containers": containers}});
            assert_eq!(bytes_of_pod(&Pod::read(&pod).expect("a pod")), mebibytes << 20);
        }
    }
}
