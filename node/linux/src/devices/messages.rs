//! The messages of the device plug-in API `v1beta1` that Rutter uses.
use std::collections::BTreeMap;

grpc::protobuf_messages! {
    struct RegisterRequest {
        #[1, string] version: String,
        #[2, string] endpoint: String,
        #[3, string] resource_name: String,
    }

    struct DevicePluginOptions {
        #[1, bool] pre_start_required: bool,
        #[2, bool] get_preferred_allocation_available: bool,
    }

    struct ListAndWatchResponse {
        #[1, message, repeated] devices: Vec<PluginDevice>,
    }

    struct PluginDevice {
        #[1, string] id: String,
        #[2, string] health: String,
    }

    /// The request of `Allocate`, and both messages of `GetPreferredAllocation`.
    struct ContainersDevices {
        #[1, message, repeated] containers: Vec<ContainerDevices>,
    }

    /// Also the request of `PreStartContainer`. Only that for a preference has the last two fields.
    struct ContainerDevices {
        #[1, string, repeated] ids: Vec<String>,
        #[2, string, repeated] must_include: Vec<String>,
        #[3, int32] size: i32,
    }

    struct AllocateResponse {
        #[1, message, repeated] containers: Vec<ContainerAllocateResponse>,
    }

    struct ContainerAllocateResponse {
        #[1, btree_map = "string, string"] envs: BTreeMap<String, String>,
        #[2, message, repeated] mounts: Vec<PluginMount>,
        #[3, message, repeated] devices: Vec<DeviceSpec>,
        #[4, btree_map = "string, string"] annotations: BTreeMap<String, String>,
        #[5, message, repeated] cdi_devices: Vec<CdiName>,
    }

    struct PluginMount {
        #[1, string] container_path: String,
        #[2, string] host_path: String,
        #[3, bool] read_only: bool,
    }

    struct DeviceSpec {
        #[1, string] container_path: String,
        #[2, string] host_path: String,
        #[3, string] permissions: String,
    }

    struct CdiName {
        #[1, string] name: String,
    }
}
