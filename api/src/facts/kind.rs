//! The kinds of facts, with their names and remedies.
use core::time::Duration;

/// The type of a fact's condition is this prefix and the name of its kind.
pub const CONDITION_PREFIX: &str = "rutter.dev/";

/// The threshold that a fact is about. The symptoms come last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FactKind {
    MemoryNearLimit,
    /// The kernel has killed a process for lack of memory, and its container still runs.
    ProcessKilled,
    CpuThrottled,
    PidsNearLimit,
    /// An emptyDir or the ephemeral storage is near the size at which the pod is evicted.
    StorageNearLimit,
    /// The node's table of tracked connections is nearly full.
    ConntrackNearLimit,
    CertificateExpiring,
    CertificateExpired,
    /// Many of the requests that the ingress proxy sends to one Service fail.
    RequestsFail,
    /// Most requests get a status from 400 to 499, and did not before.
    RequestsRefused,
    /// Many requests through the ingress proxy take far longer than before.
    RequestsSlow,
    /// Clearly more of a container's output reports failures than before, or than its
    /// predecessor's did.
    OutputFails,
    /// Most of it has since the container's start. The node cannot tell whether that is new,
    /// because the predecessor may have run elsewhere.
    OutputFailsFromStart,
}

impl FactKind {
    pub const ALL: [Self; 13] = [
        Self::MemoryNearLimit,
        Self::ProcessKilled,
        Self::CpuThrottled,
        Self::PidsNearLimit,
        Self::StorageNearLimit,
        Self::ConntrackNearLimit,
        Self::CertificateExpiring,
        Self::CertificateExpired,
        Self::RequestsFail,
        Self::RequestsRefused,
        Self::RequestsSlow,
        Self::OutputFails,
        Self::OutputFailsFromStart,
    ];

    /// The name in conditions and Events. It must stay the same in all versions.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::MemoryNearLimit => "MemoryNearLimit",
            Self::ProcessKilled => "ProcessKilled",
            Self::CpuThrottled => "CpuThrottled",
            Self::PidsNearLimit => "PidsNearLimit",
            Self::StorageNearLimit => "StorageNearLimit",
            Self::ConntrackNearLimit => "ConntrackNearLimit",
            Self::CertificateExpiring => "CertificateExpiring",
            Self::CertificateExpired => "CertificateExpired",
            Self::RequestsFail => "RequestsFail",
            Self::RequestsRefused => "RequestsRefused",
            Self::RequestsSlow => "RequestsSlow",
            Self::OutputFails => "OutputFails",
            Self::OutputFailsFromStart => "OutputFailsFromStart",
        }
    }

    /// Returns the kind that a condition of this type records, or `None` if it is no fact.
    #[must_use]
    pub fn of_condition(condition_type: &str) -> Option<Self> {
        Self::named(condition_type.strip_prefix(CONDITION_PREFIX)?)
    }

    /// Whether clients or the program are certainly harmed. The other kinds are warnings, which an
    /// ordinary busy day may have.
    #[must_use]
    pub fn is_failure(self) -> bool {
        matches!(
            self,
            Self::ProcessKilled
                | Self::CertificateExpired
                | Self::RequestsFail
                | Self::RequestsSlow
                | Self::OutputFails
        )
    }

    /// Whether it is about a program's output or answers, and not about a resource that runs out.
    #[must_use]
    pub fn is_symptom(self) -> bool {
        self >= Self::RequestsFail
    }

    #[must_use]
    pub fn is_about_certificate(self) -> bool {
        matches!(self, Self::CertificateExpiring | Self::CertificateExpired)
    }

    /// What a person can do, as a sentence without a full stop.
    #[must_use]
    pub fn remedy(self) -> &'static str {
        match self {
            Self::MemoryNearLimit | Self::ProcessKilled => {
                "Give the container more memory, or find out why its program needs so much"
            }
            Self::CpuThrottled => "Raise the container's CPU limit, or run more replicas",
            Self::PidsNearLimit => "Find out why the program keeps so many processes or threads",
            Self::StorageNearLimit => "Remove files or raise the limit, before the pod is evicted",
            Self::ConntrackNearLimit => {
                "Raise net.netfilter.nf_conntrack_max on the machine, or find the pod that opens \
                 so many connections"
            }
            Self::CertificateExpiring | Self::CertificateExpired => {
                "Put a renewed certificate and its key into the Secret"
            }
            Self::RequestsFail => "Look for errors in the output of the Service's pods",
            Self::RequestsRefused => "Look for the refused paths in the access log",
            Self::RequestsSlow => {
                "Look at the CPU use of the Service's pods, and of those they call"
            }
            Self::OutputFails | Self::OutputFailsFromStart => "Read the container's output",
        }
    }

    /// How long the measurement must stay low until the fact ends. So a fact is written at most
    /// twice in this time.
    #[must_use]
    pub fn recovery_time(self) -> Duration {
        match self {
            // A certificate cannot flap: only a client's write replaces it.
            Self::CertificateExpiring | Self::CertificateExpired => Duration::ZERO,
            // A person who has repaired the Service waits for this end.
            Self::RequestsFail => Duration::from_secs(30),
            // Their trends wait for the recovery themselves.
            _ if self.is_symptom() => Duration::ZERO,
            // A load that returns every minute is one fact.
            _ => Duration::from_secs(120),
        }
    }

    pub(super) fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.name() == name)
    }
}
