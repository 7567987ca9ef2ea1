//! Static facts about the host: cores, memory, kernel, address and resolver (kubelet:
//! `MachineInfo`).
use crate::pod::sysctl::SysctlPattern;
use crate::runtime::Dns;

#[derive(Clone, Debug, Default)]
pub struct Machine {
    pub cores: u64,
    pub memory_bytes: u64,
    pub disk_bytes: u64,
    /// The directory of the volumes of the class `local-path`.
    pub storage_dir: String,
    pub kernel: String,
    pub system: String,
    pub machine_id: String,
    pub boot_id: String,
    /// The address at which other nodes reach this host.
    pub ip: String,
    pub resolver: Dns,
    /// The sysctls beyond the safe ones that the operator lets pods set.
    pub allowed_unsafe_sysctls: Vec<SysctlPattern>,
}
