//! The eviction signals, and the Node conditions that they raise.

/// A measured amount that a threshold can apply to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Signal {
    Memory,
    NodeBytes,
    NodeInodes,
    ImageBytes,
    ImageInodes,
    Pids,
}

impl Signal {
    pub const ALL: [Self; 6] = [
        Self::Memory,
        Self::NodeBytes,
        Self::NodeInodes,
        Self::ImageBytes,
        Self::ImageInodes,
        Self::Pids,
    ];

    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Memory => "memory.available",
            Self::NodeBytes => "nodefs.available",
            Self::NodeInodes => "nodefs.inodesFree",
            Self::ImageBytes => "imagefs.available",
            Self::ImageInodes => "imagefs.inodesFree",
            Self::Pids => "pid.available",
        }
    }

    pub(super) fn resource(self) -> &'static str {
        match self {
            Self::Memory => "memory",
            Self::NodeBytes | Self::ImageBytes => "ephemeral-storage",
            Self::NodeInodes | Self::ImageInodes => "inodes",
            Self::Pids => "pids",
        }
    }

    pub(super) fn pressure(self) -> Pressure {
        match self {
            Self::Memory => Pressure::Memory,
            Self::Pids => Pressure::Pid,
            _ => Pressure::Disk,
        }
    }

    pub(super) fn counts_inodes(self) -> bool {
        matches!(self, Self::NodeInodes | Self::ImageInodes)
    }

    pub(super) fn is_of_images(self) -> bool {
        matches!(self, Self::ImageBytes | Self::ImageInodes)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Pressure {
    Memory,
    Disk,
    Pid,
}

impl Pressure {
    pub const ALL: [Self; 3] = [Self::Memory, Self::Disk, Self::Pid];

    #[must_use]
    pub fn condition(self) -> &'static str {
        match self {
            Self::Memory => "MemoryPressure",
            Self::Disk => "DiskPressure",
            Self::Pid => "PIDPressure",
        }
    }

    /// Returns the condition's reason and message. They have no numbers, so that a new measurement
    /// does not rewrite the Node.
    pub(crate) fn describe(self, active: bool) -> (&'static str, &'static str) {
        match (self, active) {
            (Self::Memory, false) => {
                ("AgentHasSufficientMemory", "the node has sufficient memory available")
            }
            (Self::Memory, true) => {
                ("AgentHasInsufficientMemory", "the node has insufficient memory available")
            }
            (Self::Disk, false) => ("AgentHasNoDiskPressure", "the node has no disk pressure"),
            (Self::Disk, true) => {
                ("AgentHasDiskPressure", "the agent's file system is low on space or inodes")
            }
            (Self::Pid, false) => {
                ("AgentHasSufficientPID", "the node has sufficient PIDs available")
            }
            (Self::Pid, true) => {
                ("AgentHasInsufficientPID", "the node has insufficient PIDs available")
            }
        }
    }
}
