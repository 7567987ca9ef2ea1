//! The subset of CRI v1 messages and fields that Rutter uses. Protobuf skips unknown fields.
//! Requests with the same fields share one message type.
use std::collections::BTreeMap;

/// Values of the enumerations.
pub(super) const NAMESPACE_POD: i32 = 0;
pub(super) const NAMESPACE_CONTAINER: i32 = 1;
pub(super) const NAMESPACE_NODE: i32 = 2;
pub(super) const NAMESPACE_TARGET: i32 = 3;
pub(super) const SANDBOX_READY: i32 = 0;
pub(super) const CONTAINER_RUNNING: i32 = 1;
pub(super) const CONTAINER_EXITED: i32 = 2;
pub(super) const PROTOCOL_TCP: i32 = 0;
pub(super) const PROTOCOL_UDP: i32 = 1;
pub(super) const PROTOCOL_SCTP: i32 = 2;
pub(super) const PROPAGATION_PRIVATE: i32 = 0;
pub(super) const PROPAGATION_FROM_HOST: i32 = 1;
pub(super) const PROPAGATION_BOTH_WAYS: i32 = 2;
pub(super) const PROFILE_RUNTIME_DEFAULT: i32 = 0;
pub(super) const PROFILE_UNCONFINED: i32 = 1;
pub(super) const PROFILE_LOCALHOST: i32 = 2;
pub(super) const DRIVER_SYSTEMD: i32 = 0;

grpc::protobuf_messages! {
    struct VersionRequest {
        #[1, string] version: String,
    }

    struct VersionResponse {
        #[2, string] runtime_name: String,
        #[3, string] runtime_version: String,
    }

    struct StatusRequest {
        #[1, bool] verbose: bool,
    }

    struct StatusResponse {
        #[1, message, optional] status: Option<RuntimeStatus>,
        #[2, btree_map = "string, string"] info: BTreeMap<String, String>,
    }

    struct RuntimeConfigResponse {
        #[1, message, optional] linux: Option<LinuxRuntimeConfiguration>,
    }

    struct LinuxRuntimeConfiguration {
        #[1, int32] cgroup_driver: i32,
    }

    struct RuntimeStatus {
        #[1, message, repeated] conditions: Vec<RuntimeCondition>,
    }

    struct RuntimeCondition {
        #[1, string] kind: String,
        #[2, bool] status: bool,
        #[3, string] reason: String,
        #[4, string] message: String,
    }

    struct CriDnsConfig {
        #[1, string, repeated] servers: Vec<String>,
        #[2, string, repeated] searches: Vec<String>,
        #[3, string, repeated] options: Vec<String>,
    }

    struct PortMapping {
        #[1, int32] protocol: i32,
        #[2, int32] container_port: i32,
        #[3, int32] host_port: i32,
        #[4, string] host_ip: String,
    }

    struct CriMount {
        #[1, string] container_path: String,
        #[2, string] host_path: String,
        #[3, bool] readonly: bool,
        #[5, int32] propagation: i32,
    }

    struct NamespaceOption {
        #[1, int32] network: i32,
        #[2, int32] pid: i32,
        #[3, int32] ipc: i32,
        #[4, string] target_id: String,
    }

    struct Int64Value {
        #[1, int64] value: i64,
    }

    struct SandboxSecurity {
        #[1, message, optional] namespace_options: Option<NamespaceOption>,
        #[6, bool] privileged: bool,
        #[9, message, optional] seccomp: Option<CriSecurityProfile>,
    }

    struct LinuxSandboxConfig {
        #[1, string] cgroup_parent: String,
        #[2, message, optional] security_context: Option<SandboxSecurity>,
        #[3, btree_map = "string, string"] sysctls: BTreeMap<String, String>,
    }

    struct SandboxMetadata {
        #[1, string] name: String,
        #[2, string] uid: String,
        #[3, string] namespace: String,
        #[4, uint32] attempt: u32,
    }

    struct SandboxConfig {
        #[1, message, optional] metadata: Option<SandboxMetadata>,
        #[2, string] hostname: String,
        #[3, string] log_directory: String,
        #[4, message, optional] dns_config: Option<CriDnsConfig>,
        #[5, message, repeated] port_mappings: Vec<PortMapping>,
        #[6, btree_map = "string, string"] labels: BTreeMap<String, String>,
        #[7, btree_map = "string, string"] annotations: BTreeMap<String, String>,
        #[8, message, optional] linux: Option<LinuxSandboxConfig>,
    }

    struct RunSandboxRequest {
        #[1, message, optional] config: Option<SandboxConfig>,
        #[2, string] runtime_handler: String,
    }

    struct RunSandboxResponse {
        #[1, string] pod_sandbox_id: String,
    }

    struct SandboxRequest {
        #[1, string] pod_sandbox_id: String,
        #[2, bool] verbose: bool,
    }

    struct Empty {}

    struct SandboxNetwork {
        #[1, string] ip: String,
        #[2, message, repeated] additional_ips: Vec<PodIp>,
    }

    struct PodIp {
        #[1, string] ip: String,
    }

    struct SandboxStatus {
        #[1, string] id: String,
        #[2, message, optional] metadata: Option<SandboxMetadata>,
        #[3, int32] state: i32,
        #[4, int64] created_at: i64,
        #[5, message, optional] network: Option<SandboxNetwork>,
        #[7, btree_map = "string, string"] labels: BTreeMap<String, String>,
        #[8, btree_map = "string, string"] annotations: BTreeMap<String, String>,
    }

    struct SandboxStatusResponse {
        #[1, message, optional] status: Option<SandboxStatus>,
        #[2, btree_map = "string, string"] info: BTreeMap<String, String>,
    }

    struct SandboxFilter {
        #[1, string] id: String,
        #[3, btree_map = "string, string"] label_selector: BTreeMap<String, String>,
    }

    struct ListSandboxesRequest {
        #[1, message, optional] filter: Option<SandboxFilter>,
    }

    struct Sandbox {
        #[1, string] id: String,
    }

    struct ListSandboxesResponse {
        #[1, message, repeated] items: Vec<Sandbox>,
    }

    struct ImageSpec {
        #[1, string] image: String,
    }

    struct KeyValue {
        #[1, string] key: String,
        #[2, string] value: String,
    }

    struct LinuxResources {
        #[1, int64] cpu_period: i64,
        #[2, int64] cpu_quota: i64,
        #[3, int64] cpu_shares: i64,
        #[4, int64] memory_limit_in_bytes: i64,
        #[5, int64] oom_score_adj: i64,
        #[9, btree_map = "string, string"] unified: BTreeMap<String, String>,
    }

    struct ContainerSecurity {
        #[1, message, optional] capabilities: Option<Capability>,
        #[2, bool] privileged: bool,
        #[3, message, optional] namespace_options: Option<NamespaceOption>,
        #[5, message, optional] run_as_user: Option<Int64Value>,
        #[6, string] run_as_username: String,
        #[7, bool] readonly_rootfs: bool,
        #[8, int64, repeated] supplemental_groups: Vec<i64>,
        #[11, bool] no_new_privs: bool,
        #[12, message, optional] run_as_group: Option<Int64Value>,
        #[13, string, repeated] masked_paths: Vec<String>,
        #[14, string, repeated] readonly_paths: Vec<String>,
        #[15, message, optional] seccomp: Option<CriSecurityProfile>,
        #[16, message, optional] apparmor: Option<CriSecurityProfile>,
    }

    struct CriSecurityProfile {
        #[1, int32] profile_type: i32,
        /// An absolute path.
        #[2, string] localhost_ref: String,
    }

    struct Capability {
        #[1, string, repeated] add_capabilities: Vec<String>,
        #[2, string, repeated] drop_capabilities: Vec<String>,
    }

    struct LinuxContainerConfig {
        #[1, message, optional] resources: Option<LinuxResources>,
        #[2, message, optional] security_context: Option<ContainerSecurity>,
    }

    struct ContainerMetadata {
        #[1, string] name: String,
        #[2, uint32] attempt: u32,
    }

    struct ContainerConfig {
        #[1, message, optional] metadata: Option<ContainerMetadata>,
        #[2, message, optional] image: Option<ImageSpec>,
        #[3, string, repeated] command: Vec<String>,
        #[4, string, repeated] args: Vec<String>,
        #[5, string] working_dir: String,
        #[6, message, repeated] envs: Vec<KeyValue>,
        #[7, message, repeated] mounts: Vec<CriMount>,
        #[8, message, repeated] devices: Vec<CriDevice>,
        #[9, btree_map = "string, string"] labels: BTreeMap<String, String>,
        #[10, btree_map = "string, string"] annotations: BTreeMap<String, String>,
        #[11, string] log_path: String,
        #[12, bool] stdin: bool,
        #[13, bool] stdin_once: bool,
        #[14, bool] tty: bool,
        #[15, message, optional] linux: Option<LinuxContainerConfig>,
        #[17, message, repeated] cdi_devices: Vec<CriCdiDevice>,
    }

    struct CriCdiDevice {
        #[1, string] name: String,
    }

    struct CriDevice {
        #[1, string] container_path: String,
        #[2, string] host_path: String,
        #[3, string] permissions: String,
    }

    struct CreateContainerRequest {
        #[1, string] pod_sandbox_id: String,
        #[2, message, optional] config: Option<ContainerConfig>,
        #[3, message, optional] sandbox_config: Option<SandboxConfig>,
    }

    struct CreateContainerResponse {
        #[1, string] container_id: String,
    }

    struct ContainerRequest {
        #[1, string] container_id: String,
    }

    struct UpdateContainerResourcesRequest {
        #[1, string] container_id: String,
        #[2, message, optional] linux: Option<LinuxResources>,
    }

    struct StopContainerRequest {
        #[1, string] container_id: String,
        #[2, int64] timeout: i64,
    }

    struct ContainerFilter {
        #[1, string] id: String,
        #[2, message, optional] state: Option<ContainerStateValue>,
        #[3, string] pod_sandbox_id: String,
        #[4, btree_map = "string, string"] label_selector: BTreeMap<String, String>,
    }

    struct ContainerStateValue {
        #[1, int32] state: i32,
    }

    struct ListContainersRequest {
        #[1, message, optional] filter: Option<ContainerFilter>,
    }

    struct CriContainer {
        #[1, string] id: String,
    }

    struct ListContainersResponse {
        #[1, message, repeated] containers: Vec<CriContainer>,
    }

    struct ContainerStatus {
        #[1, string] id: String,
        #[2, message, optional] metadata: Option<ContainerMetadata>,
        #[3, int32] state: i32,
        #[4, int64] created_at: i64,
        #[5, int64] started_at: i64,
        #[6, int64] finished_at: i64,
        #[7, int32] exit_code: i32,
        #[8, message, optional] image: Option<ImageSpec>,
        #[9, string] image_ref: String,
        #[10, string] reason: String,
        #[11, string] message: String,
        #[13, btree_map = "string, string"] annotations: BTreeMap<String, String>,
        #[15, string] log_path: String,
        #[18, message, optional] user: Option<ContainerUser>,
    }

    struct ContainerUser {
        #[1, message, optional] linux: Option<LinuxContainerUser>,
    }

    struct LinuxContainerUser {
        #[1, int64] uid: i64,
        #[2, int64] gid: i64,
        #[3, int64, repeated] supplemental_groups: Vec<i64>,
    }

    struct ContainerStatusResponse {
        #[1, message, optional] status: Option<ContainerStatus>,
    }

    struct ExecRequest {
        #[1, string] container_id: String,
        #[2, string, repeated] cmd: Vec<String>,
        #[3, bool] tty: bool,
        #[4, bool] stdin: bool,
        #[5, bool] stdout: bool,
        #[6, bool] stderr: bool,
    }

    struct AttachRequest {
        #[1, string] container_id: String,
        #[2, bool] stdin: bool,
        #[3, bool] tty: bool,
        #[4, bool] stdout: bool,
        #[5, bool] stderr: bool,
    }

    /// `ExecResponse` and `AttachResponse`.
    struct StreamResponse {
        #[1, string] url: String,
    }

    struct ExecSyncRequest {
        #[1, string] container_id: String,
        #[2, string, repeated] cmd: Vec<String>,
        #[3, int64] timeout: i64,
    }

    struct ExecSyncResponse {
        #[1, bytes = "vec"] stdout: Vec<u8>,
        #[2, bytes = "vec"] stderr: Vec<u8>,
        #[3, int32] exit_code: i32,
    }

    struct ListImagesRequest {}

    struct CriImage {
        #[1, string] id: String,
        #[2, string, repeated] repo_tags: Vec<String>,
        #[3, string, repeated] repo_digests: Vec<String>,
        #[4, uint64] size: u64,
        #[5, message, optional] uid: Option<Int64Value>,
        #[6, string] username: String,
        #[8, bool] pinned: bool,
    }

    struct ImageFsInfoResponse {
        #[1, message, repeated] image_filesystems: Vec<FilesystemUsage>,
    }

    struct ListImagesResponse {
        #[1, message, repeated] images: Vec<CriImage>,
    }

    /// Also the request of `RemoveImage`.
    struct ImageStatusRequest {
        #[1, message, optional] image: Option<ImageSpec>,
    }

    struct ImageStatusResponse {
        #[1, message, optional] image: Option<CriImage>,
    }

    struct AuthConfig {
        #[1, string] username: String,
        #[2, string] password: String,
    }

    struct PullImageRequest {
        #[1, message, optional] image: Option<ImageSpec>,
        #[2, message, optional] auth: Option<AuthConfig>,
    }

    struct PullImageResponse {
        #[1, string] image_ref: String,
    }

    struct ListContainerStatsRequest {
        #[1, message, optional] filter: Option<ContainerStatsFilter>,
    }

    struct ContainerStatsFilter {
        #[3, btree_map = "string, string"] label_selector: BTreeMap<String, String>,
    }

    struct ListContainerStatsResponse {
        #[1, message, repeated] stats: Vec<CriContainerStats>,
    }

    struct CriContainerStats {
        #[1, message, optional] attributes: Option<ContainerAttributes>,
        #[2, message, optional] cpu: Option<CpuUsage>,
        #[3, message, optional] memory: Option<MemoryUsage>,
        #[4, message, optional] writable_layer: Option<FilesystemUsage>,
    }

    struct ContainerAttributes {
        #[1, string] id: String,
        #[2, message, optional] metadata: Option<ContainerMetadata>,
        #[3, btree_map = "string, string"] labels: BTreeMap<String, String>,
    }

    struct CpuUsage {
        #[2, message, optional] usage_core_nano_seconds: Option<UInt64Value>,
    }

    struct MemoryUsage {
        #[2, message, optional] working_set_bytes: Option<UInt64Value>,
    }

    struct FilesystemUsage {
        #[2, message, optional] fs_id: Option<FilesystemIdentifier>,
        #[3, message, optional] used_bytes: Option<UInt64Value>,
        #[4, message, optional] inodes_used: Option<UInt64Value>,
    }

    struct FilesystemIdentifier {
        #[1, string] mountpoint: String,
    }

    struct UInt64Value {
        #[1, uint64] value: u64,
    }
}
