//! The fields of a Pod that the node reads. Other fields are not decoded. A field of the wrong type
//! is an error, never a panic.
use crate::limits::GRACE_PERIOD_DEFAULT;
use api::typed::core_v1::PodStatus;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;
use std::time::Duration;

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Pod {
    pub metadata: Metadata,
    pub spec: PodSpec,
    /// The stored status.
    pub status: Value,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Metadata {
    pub name: String,
    pub namespace: String,
    pub uid: String,
    pub labels: BTreeMap<String, String>,
    pub annotations: BTreeMap<String, String>,
    pub creation_timestamp: String,
    pub deletion_timestamp: Option<String>,
    pub deletion_grace_period_seconds: Option<u64>,
    pub generation: u64,
    pub owner_references: Vec<OwnerReference>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct OwnerReference {
    pub kind: String,
    pub name: String,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct PodSpec {
    pub node_name: String,
    pub priority: i64,
    pub containers: Vec<Container>,
    pub init_containers: Vec<Container>,
    /// Added to a pod that runs (`kubectl debug`): they run once, and the pod's phase and readiness
    /// do not depend on them.
    pub ephemeral_containers: Vec<Container>,
    /// Pod-level resources, which take precedence over those of the containers.
    pub resources: Resources,
    pub volumes: Vec<Volume>,
    pub restart_policy: RestartPolicy,
    pub termination_grace_period_seconds: Option<u64>,
    pub active_deadline_seconds: Option<u64>,
    pub host_network: bool,
    #[serde(rename = "hostPID")]
    pub host_pid: bool,
    #[serde(rename = "hostIPC")]
    pub host_ipc: bool,
    pub share_process_namespace: bool,
    pub hostname: String,
    pub hostname_override: Option<String>,
    #[serde(rename = "setHostnameAsFQDN")]
    pub set_hostname_as_fqdn: bool,
    pub subdomain: String,
    pub dns_policy: String,
    pub dns_config: DnsConfig,
    pub host_aliases: Vec<HostAlias>,
    pub security_context: PodSecurityContext,
    pub service_account_name: String,
    pub host_users: Option<bool>,
    pub runtime_class_name: String,
    pub overhead: BTreeMap<String, Quantity>,
    pub enable_service_links: Option<bool>,
    pub readiness_gates: Vec<ReadinessGate>,
    pub image_pull_secrets: Vec<ObjectName>,
}

/// A reference to an object of the pod's namespace.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct ObjectName {
    pub name: String,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
pub enum RestartPolicy {
    #[default]
    Always,
    OnFailure,
    Never,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ReadinessGate {
    pub condition_type: String,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct DnsConfig {
    pub nameservers: Vec<String>,
    pub searches: Vec<String>,
    pub options: Vec<DnsOption>,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct DnsOption {
    pub name: String,
    pub value: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct HostAlias {
    pub ip: String,
    pub hostnames: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct PodSecurityContext {
    pub run_as_user: Option<u32>,
    pub run_as_group: Option<u32>,
    pub run_as_non_root: Option<bool>,
    pub fs_group: Option<u32>,
    /// `Always` or `OnRootMismatch`.
    pub fs_group_change_policy: String,
    pub supplemental_groups: Vec<u32>,
    /// `Merge` or `Strict`.
    pub supplemental_groups_policy: String,
    pub sysctls: Vec<EnvVar>,
    pub seccomp_profile: Option<SecurityProfile>,
    pub app_armor_profile: Option<SecurityProfile>,
    pub se_linux_options: Option<Value>,
}

/// A seccomp or AppArmor profile.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct SecurityProfile {
    /// `Unconfined`, `RuntimeDefault` or `Localhost`.
    #[serde(rename = "type")]
    pub kind: String,
    pub localhost_profile: String,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Container {
    pub name: String,
    pub image: String,
    pub command: Vec<String>,
    pub args: Vec<String>,
    pub working_dir: String,
    pub env: Vec<EnvVar>,
    pub env_from: Vec<EnvFrom>,
    pub ports: Vec<ContainerPort>,
    pub resources: Resources,
    pub volume_mounts: Vec<VolumeMount>,
    pub volume_devices: Vec<VolumeDevice>,
    pub liveness_probe: Option<Probe>,
    pub readiness_probe: Option<Probe>,
    pub startup_probe: Option<Probe>,
    pub lifecycle: Lifecycle,
    pub image_pull_policy: String,
    pub security_context: SecurityContext,
    pub termination_message_path: Option<String>,
    pub termination_message_policy: String,
    pub stdin: bool,
    pub stdin_once: bool,
    pub tty: bool,
    /// Overrides the pod's policy. `Always` makes a sidecar of an init container.
    pub restart_policy: Option<RestartPolicy>,
    pub restart_policy_rules: Vec<RestartRule>,
    pub resize_policy: Vec<ResizePolicy>,
    /// The container whose processes an ephemeral one sees (`kubectl debug --target`).
    pub target_container_name: String,
}

/// Whether a container restarts when one of its resources is resized.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ResizePolicy {
    pub resource_name: String,
    /// `NotRequired` or `RestartContainer`.
    pub restart_policy: String,
}

/// A container that ends with such an exit code is restarted, whatever its policy.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct RestartRule {
    pub action: RestartAction,
    pub exit_codes: ExitCodes,
}

/// Whether a restart rule restarts its own container or all of the pod.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
pub enum RestartAction {
    #[default]
    Restart,
    RestartAllContainers,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct ExitCodes {
    /// `In` or `NotIn`.
    pub operator: String,
    pub values: Vec<i32>,
}

impl ExitCodes {
    #[must_use]
    pub fn matches(&self, code: i32) -> bool {
        match self.operator.as_str() {
            "In" => self.values.contains(&code),
            "NotIn" => !self.values.contains(&code),
            _ => false,
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ContainerPort {
    pub name: String,
    pub container_port: u16,
    pub host_port: u16,
    /// The address of the node on which `host_port` is open; empty: all.
    #[serde(rename = "hostIP")]
    pub host_ip: String,
    pub protocol: String,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Resources {
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub requests: BTreeMap<String, Quantity>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub limits: BTreeMap<String, Quantity>,
}

/// A quantity as written: a string, or a bare number.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Quantity {
    Text(String),
    Number(serde_json::Number),
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct VolumeMount {
    pub name: String,
    pub mount_path: String,
    pub sub_path: String,
    pub sub_path_expr: String,
    pub read_only: bool,
    /// `Disabled`, `IfPossible` or `Enabled`.
    pub recursive_read_only: String,
    /// `None`, `HostToContainer` or `Bidirectional`.
    pub mount_propagation: String,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct VolumeDevice {
    pub name: String,
    pub device_path: String,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct SecurityContext {
    pub run_as_user: Option<u32>,
    pub run_as_group: Option<u32>,
    pub run_as_non_root: Option<bool>,
    pub privileged: bool,
    /// `Default` or `Unmasked`.
    pub proc_mount: String,
    pub read_only_root_filesystem: bool,
    pub allow_privilege_escalation: Option<bool>,
    pub capabilities: Capabilities,
    pub seccomp_profile: Option<SecurityProfile>,
    pub app_armor_profile: Option<SecurityProfile>,
    pub se_linux_options: Option<Value>,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Capabilities {
    pub add: Vec<String>,
    pub drop: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Lifecycle {
    pub post_start: Option<Handler>,
    pub pre_stop: Option<Handler>,
    /// Overrides the image's stop signal.
    pub stop_signal: String,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Handler {
    pub exec: Option<ExecAction>,
    pub http_get: Option<HttpGet>,
    pub tcp_socket: Option<TcpSocket>,
    pub sleep: Option<SleepAction>,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct SleepAction {
    pub seconds: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Probe {
    #[serde(flatten)]
    pub handler: Handler,
    pub grpc: Option<GrpcAction>,
    pub initial_delay_seconds: u64,
    pub timeout_seconds: Option<u64>,
    pub period_seconds: Option<u64>,
    pub success_threshold: Option<u32>,
    pub failure_threshold: Option<u32>,
    /// Overrides the pod's grace period when this probe ends the container.
    pub termination_grace_period_seconds: Option<u64>,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct GrpcAction {
    pub port: u16,
    pub service: String,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct ExecAction {
    pub command: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct HttpGet {
    pub path: String,
    pub port: PortName,
    pub host: String,
    pub scheme: String,
    pub http_headers: Vec<EnvVar>,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct TcpSocket {
    pub port: PortName,
    pub host: String,
}

/// A number, or the name of a container's port.
#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(untagged)]
pub enum PortName {
    Number(u16),
    Name(String),
}

impl Default for PortName {
    fn default() -> Self {
        Self::Number(0)
    }
}

impl PortName {
    /// Returns the port number in `container`.
    #[must_use]
    pub fn resolve(&self, container: &Container) -> Option<u16> {
        match self {
            Self::Number(number) => (*number != 0).then_some(*number),
            Self::Name(name) => container
                .ports
                .iter()
                .find(|port| port.name == *name)
                .map(|port| port.container_port)
                .or_else(|| name.parse().ok()),
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct EnvVar {
    pub name: String,
    pub value: String,
    pub value_from: Option<ValueFrom>,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ValueFrom {
    pub field_ref: Option<FieldRef>,
    pub resource_field_ref: Option<ResourceFieldRef>,
    pub config_map_key_ref: Option<KeyRef>,
    pub secret_key_ref: Option<KeyRef>,
    pub file_key_ref: Option<FileKeyRef>,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct FileKeyRef {
    pub volume_name: String,
    pub path: String,
    pub key: String,
    pub optional: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct FieldRef {
    pub field_path: String,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ResourceFieldRef {
    pub container_name: String,
    pub resource: String,
    pub divisor: Option<Quantity>,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct KeyRef {
    pub name: String,
    pub key: String,
    pub optional: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct EnvFrom {
    pub prefix: String,
    pub config_map_ref: Option<KeyRef>,
    pub secret_ref: Option<KeyRef>,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Volume {
    pub name: String,
    pub empty_dir: Option<EmptyDir>,
    pub host_path: Option<HostPath>,
    pub config_map: Option<FileSource>,
    pub secret: Option<FileSource>,
    #[serde(rename = "downwardAPI")]
    pub downward_api: Option<FileSource>,
    pub projected: Option<Projected>,
    pub image: Option<ImageSource>,
    pub persistent_volume_claim: Option<ClaimSource>,
    /// A controller creates the claim from this template.
    pub ephemeral: Option<Value>,
    /// The sources of plug-ins, and those that this node does not know, by their names.
    #[serde(flatten)]
    pub other: BTreeMap<String, Value>,
}

impl Volume {
    /// Returns the name and the content of a source that a plug-in mounts.
    #[must_use]
    pub fn plugin_source(&self) -> Option<(&'static str, &Value)> {
        ["csi", "flexVolume", "nfs"]
            .into_iter()
            .find_map(|name| Some((name, self.other.get(name)?)))
    }

    /// Returns whether a driver or a plug-in provides the content.
    #[must_use]
    pub fn is_published(&self) -> bool {
        self.has_claim() || self.plugin_source().is_some()
    }

    /// Returns whether a PersistentVolume provides the content.
    #[must_use]
    pub fn has_claim(&self) -> bool {
        self.persistent_volume_claim.is_some() || self.ephemeral.is_some()
    }

    /// Returns whether the pod asks for its claim with `readOnly`.
    #[must_use]
    pub fn has_read_only_claim(&self) -> bool {
        self.persistent_volume_claim.as_ref().is_some_and(|claim| claim.read_only)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ClaimSource {
    pub claim_name: String,
    pub read_only: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ImageSource {
    pub reference: String,
    pub pull_policy: String,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct EmptyDir {
    pub medium: String,
    pub size_limit: Option<Quantity>,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct HostPath {
    pub path: String,
    #[serde(rename = "type")]
    pub kind: String,
}

/// A config map, a secret (`secretName` at the top, `name` in a projection) or downward API items.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct FileSource {
    pub name: String,
    pub secret_name: String,
    pub items: Vec<FileItem>,
    pub default_mode: Option<u32>,
    pub optional: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct FileItem {
    pub key: String,
    pub path: String,
    pub mode: Option<u32>,
    pub field_ref: Option<FieldRef>,
    pub resource_field_ref: Option<ResourceFieldRef>,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Projected {
    pub sources: Vec<Projection>,
    pub default_mode: Option<u32>,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Projection {
    pub config_map: Option<FileSource>,
    pub secret: Option<FileSource>,
    #[serde(rename = "downwardAPI")]
    pub downward_api: Option<FileSource>,
    pub service_account_token: Option<TokenSource>,
    /// Sources that this node does not know, by their names.
    #[serde(flatten)]
    pub other: BTreeMap<String, Value>,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct TokenSource {
    pub path: String,
    pub audience: String,
    pub expiration_seconds: Option<u64>,
}

impl PodSpec {
    /// Copies the containers' resources from `current`.
    pub fn keep_resources(&mut self, current: &Self) {
        for container in self.containers.iter_mut().chain(&mut self.init_containers) {
            if let Some(current) =
                current.all_containers().find(|current| current.name == container.name)
            {
                container.resources.clone_from(&current.resources);
            }
        }
    }

    /// Returns the init, ordinary and ephemeral containers.
    pub fn all_containers(&self) -> impl Iterator<Item = &Container> {
        self.init_containers.iter().chain(&self.containers).chain(&self.ephemeral_containers)
    }

    /// Returns whether a container has the volume as a mount or as a device.
    #[must_use]
    pub fn uses_volume(&self, volume: &Volume) -> bool {
        self.all_containers().any(|container| {
            container.volume_mounts.iter().any(|mount| mount.name == volume.name)
                || container.volume_devices.iter().any(|device| device.name == volume.name)
        })
    }
}

impl Pod {
    /// Marks the ConfigMaps and Secrets of unused volumes as optional. A kubelet skips a volume
    /// that no container mounts, so its objects need not exist.
    pub(crate) fn with_unused_files_optional(mut self) -> Self {
        let mounts = self.spec.all_containers().flat_map(|container| &container.volume_mounts);
        let used: std::collections::BTreeSet<_> = mounts.map(|mount| mount.name.clone()).collect();
        for volume in self.spec.volumes.iter_mut().filter(|volume| !used.contains(&volume.name)) {
            let projected = volume.projected.iter_mut().flat_map(|all| &mut all.sources);
            let projected = projected
                .flat_map(|projection| [&mut projection.config_map, &mut projection.secret]);
            for source in projected.chain([&mut volume.config_map, &mut volume.secret]).flatten() {
                source.optional = true;
            }
        }
        self
    }

    /// Parses a Pod.
    ///
    /// # Errors
    /// If a field has the wrong type, a name is invalid, or the pod has no containers.
    pub fn read(object: &Value) -> Result<Self, String> {
        let mut object = object.clone();
        strip_nulls(&mut object);
        let pod: Self = serde_json::from_value(object)
            .map_err(|error| format!("the pod cannot be read: {error}"))?;
        if pod.metadata.uid.is_empty() || pod.metadata.name.is_empty() {
            return Err("the pod has no name or no uid".into());
        }
        // These names become parts of paths on the node, so none may lead out of its directory.
        if !is_file_name(&pod.metadata.uid)
            || !is_file_name(&pod.metadata.name)
            || !is_file_name(&pod.metadata.namespace)
        {
            return Err("the pod's name, namespace or uid cannot be a file name".into());
        }
        let mut names = std::collections::BTreeSet::new();
        for container in pod.spec.all_containers() {
            if !is_file_name(&container.name) {
                return Err(format!("invalid container name {:?}", container.name));
            }
            if !names.insert(&container.name) {
                return Err(format!("two containers are named {}", container.name));
            }
        }
        if let Some(volume) = pod.spec.volumes.iter().find(|volume| !is_file_name(&volume.name)) {
            return Err(format!("invalid volume name {:?}", volume.name));
        }
        if pod.spec.containers.is_empty() {
            return Err("the pod has no containers".into());
        }
        Ok(pod)
    }

    #[must_use]
    pub fn container(&self, name: &str) -> Option<&Container> {
        self.spec.all_containers().find(|container| container.name == name)
    }

    /// Returns the stored status.
    #[must_use]
    pub fn status(&self) -> PodStatus<'_> {
        PodStatus::new(&self.status)
    }

    /// Returns the container's own profile, that of its deprecated annotation, or the pod's.
    #[must_use]
    pub fn app_armor_profile(&self, container: &Container) -> Option<SecurityProfile> {
        let name = format!("container.apparmor.security.beta.kubernetes.io/{}", container.name);
        let annotated = self.metadata.annotations.get(&name).map(|text| {
            let (kind, name) = match text.as_str() {
                "unconfined" => ("Unconfined", ""),
                "" | "runtime/default" => ("RuntimeDefault", ""),
                other => ("Localhost", other.strip_prefix("localhost/").unwrap_or(other)),
            };
            SecurityProfile { kind: kind.into(), localhost_profile: name.into() }
        });
        let of_pod = || self.spec.security_context.app_armor_profile.clone();
        container.security_context.app_armor_profile.clone().or(annotated).or_else(of_pod)
    }

    /// Returns whether the system needs the pod, so that it is never evicted and stops last.
    #[must_use]
    pub fn is_critical(&self) -> bool {
        self.spec.priority >= crate::limits::CRITICAL_PRIORITY
    }

    /// Returns the termination grace period.
    #[must_use]
    pub fn grace_period(&self) -> Duration {
        self.metadata
            .deletion_grace_period_seconds
            .or(self.spec.termination_grace_period_seconds)
            .map_or(GRACE_PERIOD_DEFAULT, Duration::from_secs)
    }
}

impl Container {
    /// Returns the action of the first restart rule that matches the exit code.
    #[must_use]
    pub fn restart_action(&self, code: i32) -> Option<RestartAction> {
        let mut rules = self.restart_policy_rules.iter();
        rules.find(|rule| rule.exit_codes.matches(code)).map(|rule| rule.action)
    }

    /// Returns whether this init container keeps running alongside the main containers.
    #[must_use]
    pub fn is_sidecar(&self) -> bool {
        self.restart_policy == Some(RestartPolicy::Always)
    }
}

/// Returns whether `text` is a plain file name, without a slash or a leading dot.
fn is_file_name(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
    !text.is_empty() && !text.starts_with('.') && text.bytes().all(is_allowed)
}

/// Removes null fields, which JSON clients write for absent ones.
fn strip_nulls(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|_, field| !field.is_null());
            for field in fields.values_mut() {
                strip_nulls(field);
            }
        }
        Value::Array(items) => {
            for item in items {
                strip_nulls(item);
            }
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn invalid_pods_are_errors() {
        let meta = json!({"name": "p", "namespace": "d", "uid": "u"});
        let table = [
            (json!({"metadata": {"name": "p"}}), "no uid"),
            (json!({"metadata": meta}), "no containers"),
            (json!({"metadata": meta, "spec": {"containers": "x"}}), "cannot be read"),
            (
                json!({"metadata": meta, "spec": {"containers": [{"name": "../x"}]}}),
                "invalid container name",
            ),
            (
                json!({"metadata": meta, "spec": {"containers": [{"name": "a"}, {"name": "a"}]}}),
                "two containers",
            ),
            (json!({"metadata": {"name": "p", "namespace": "d", "uid": "../../etc"}}), "file name"),
            (
                json!({"metadata": meta, "spec": {"restartPolicy": "Perhaps", "containers": []}}),
                "Perhaps",
            ),
        ];
        for (pod, expected) in table {
            let error = Pod::read(&pod).expect_err("an invalid pod");
            assert!(error.contains(expected), "{error} / {expected}");
        }
    }

    #[test]
    fn null_fields_read_as_absent() {
        let pod = Pod::read(&json!({
            "metadata": {"name": "p", "namespace": "d", "uid": "u", "labels": null},
            "spec": {
                "containers": [{"name": "a", "env": null, "livenessProbe": null}],
                "volumes": null,
            },
        }));
        assert_eq!(pod.map(|pod| pod.grace_period().as_secs()), Ok(30));
    }
}
