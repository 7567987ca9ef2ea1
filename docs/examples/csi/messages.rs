//! The messages of CSI's identity and controller services. The others are those that the node uses.
pub use node_linux::volume::csi::messages::*;

/// A capability of the plug-in.
pub const CONTROLLER_SERVICE: i32 = 1;
/// A capability of the controller service.
pub const CREATE_DELETE_VOLUME: i32 = 1;

/// The lists of capabilities of all three services have the same encoding.
pub type Capabilities = NodeGetCapabilitiesResponse;

grpc::protobuf_messages! {
    struct GetPluginInfoResponse {
        #[1, string] name: String,
        #[2, string] vendor_version: String,
    }

    struct CreateVolumeRequest {
        #[1, string] name: String,
        #[2, message, optional] capacity_range: Option<CapacityRange>,
        #[3, message, repeated] volume_capabilities: Vec<VolumeCapability>,
    }

    struct CreateVolumeResponse {
        #[1, message, optional] volume: Option<Volume>,
    }

    struct Volume {
        #[1, int64] capacity_bytes: i64,
        #[2, string] volume_id: String,
    }

    struct DeleteVolumeRequest {
        #[1, string] volume_id: String,
    }

    struct ValidateVolumeCapabilitiesRequest {
        #[1, string] volume_id: String,
        #[3, message, repeated] volume_capabilities: Vec<VolumeCapability>,
    }

    struct ValidateVolumeCapabilitiesResponse {
        #[1, message, optional] confirmed: Option<Confirmed>,
    }

    struct Confirmed {
        #[2, message, repeated] volume_capabilities: Vec<VolumeCapability>,
    }
}
