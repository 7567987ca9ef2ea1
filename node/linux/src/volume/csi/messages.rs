//! The subset of the messages of CSI 1.12 and of the kubelet's plug-in registration that Rutter
//! uses. Protobuf skips unknown fields. Requests with the same fields share one message type.
use std::collections::BTreeMap;

/// The capabilities of a node service.
pub const STAGE_UNSTAGE_VOLUME: i32 = 1;
pub const GET_VOLUME_STATS: i32 = 2;
pub const EXPAND_VOLUME: i32 = 3;
pub const VOLUME_CONDITION: i32 = 4;
pub const HAS_SINGLE_NODE_MULTI_WRITER: i32 = 5;
pub const VOLUME_MOUNT_GROUP: i32 = 6;

/// The unit of a [`VolumeUsage`].
pub const BYTES: i32 = 1;

/// The access modes.
pub const SINGLE_NODE_WRITER: i32 = 1;
pub const MULTI_NODE_READER_ONLY: i32 = 3;
pub const MULTI_NODE_MULTI_WRITER: i32 = 5;
pub const SINGLE_NODE_SINGLE_WRITER: i32 = 6;
pub const SINGLE_NODE_MULTI_WRITER: i32 = 7;

grpc::protobuf_messages! {
    /// Any message without fields, or whose fields are not read.
    struct NoFields {}

    struct PluginInfo {
        #[1, string] r#type: String,
        #[2, string] name: String,
        #[3, string] endpoint: String,
        #[4, string, repeated] supported_versions: Vec<String>,
    }

    struct RegistrationStatus {
        #[1, bool] plugin_registered: bool,
        #[2, string] error: String,
    }

    struct NodeGetInfoResponse {
        #[1, string] node_id: String,
        #[2, int64] max_volumes_per_node: i64,
        #[3, message, optional] accessible_topology: Option<Topology>,
    }

    struct Topology {
        #[1, btree_map = "string, string"] segments: BTreeMap<String, String>,
    }

    struct NodeGetCapabilitiesResponse {
        #[1, message, repeated] capabilities: Vec<NodeServiceCapability>,
    }

    struct NodeServiceCapability {
        #[1, message, optional] rpc: Option<Enumerated>,
    }

    /// A capability or an access mode.
    struct Enumerated {
        #[1, int32] value: i32,
    }

    /// Either `block` or `mount` is set.
    struct VolumeCapability {
        #[1, message, optional] block: Option<NoFields>,
        #[2, message, optional] mount: Option<MountVolume>,
        #[3, message, optional] access_mode: Option<Enumerated>,
    }

    struct MountVolume {
        #[1, string] fs_type: String,
        #[2, string, repeated] mount_flags: Vec<String>,
        #[3, string] volume_mount_group: String,
    }

    struct NodeStageVolumeRequest {
        #[1, string] volume_id: String,
        #[2, btree_map = "string, string"] publish_context: BTreeMap<String, String>,
        #[3, string] staging_target_path: String,
        #[4, message, optional] volume_capability: Option<VolumeCapability>,
        #[5, btree_map = "string, string"] secrets: BTreeMap<String, String>,
        #[6, btree_map = "string, string"] volume_context: BTreeMap<String, String>,
    }

    struct NodePublishVolumeRequest {
        #[1, string] volume_id: String,
        #[2, btree_map = "string, string"] publish_context: BTreeMap<String, String>,
        #[3, string] staging_target_path: String,
        #[4, string] target_path: String,
        #[5, message, optional] volume_capability: Option<VolumeCapability>,
        #[6, bool] readonly: bool,
        #[7, btree_map = "string, string"] secrets: BTreeMap<String, String>,
        #[8, btree_map = "string, string"] volume_context: BTreeMap<String, String>,
    }

    /// For `NodeUnpublishVolume`, `NodeUnstageVolume` and `NodeGetVolumeStats`. Only the last has
    /// a staging path beside `path`.
    struct PathRequest {
        #[1, string] volume_id: String,
        #[2, string] path: String,
        #[3, string] staging_target_path: String,
    }

    struct NodeGetVolumeStatsResponse {
        #[1, message, repeated] usage: Vec<VolumeUsage>,
        #[2, message, optional] volume_condition: Option<VolumeCondition>,
    }

    struct VolumeUsage {
        #[2, int64] total: i64,
        #[4, int32] unit: i32,
    }

    struct VolumeCondition {
        #[1, bool] abnormal: bool,
        #[2, string] message: String,
    }

    struct NodeExpandVolumeRequest {
        #[1, string] volume_id: String,
        #[2, string] volume_path: String,
        #[3, message, optional] capacity_range: Option<CapacityRange>,
        #[4, string] staging_target_path: String,
        #[5, message, optional] volume_capability: Option<VolumeCapability>,
        #[6, btree_map = "string, string"] secrets: BTreeMap<String, String>,
    }

    struct CapacityRange {
        #[1, int64] required_bytes: i64,
    }
}
