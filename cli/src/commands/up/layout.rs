//! The layout of a local cluster: each member's directory, ports and command line.
use super::process::ProcessSpec;
use crate::client::ApiClient;
use crate::failure::Failure;
use crate::flags::addresses::AddressFlags;
use crate::flags::audit::AuditFlags;
use crate::flags::authentication::AuthenticationFlags;
use crate::flags::election::ElectionFlags;
use crate::flags::retention::RetentionFlags;
use crate::flags::tasks::TaskFlags;
use crate::kubeconfig;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Polling interval for child processes.
pub const POLL: Duration = Duration::from_millis(100);
/// The shortest pause between two looks at a member or a node that starts.
const START_POLL_MIN: Duration = Duration::from_millis(3);
/// Offset of the link ports from the API ports.
const LINK_OFFSET: u16 = 100;
/// The default link address of `rutter control`.
const STANDALONE_LINK: &str = "127.0.0.1:6543";
/// The highest member number of a local cluster.
const MEMBERS_MAX: u16 = 5;

/// The file that `rutter fork` leaves in a cluster's directory.
pub(crate) const FORK_REPORT: &str = "fork.json";

/// Pauses between two looks at a start that began at `started`. A quick start is noticed at once,
/// and a slow one is not slowed down further.
pub async fn pause_of_start(started: rt::Instant) {
    rt::sleep((rt::now().since(started) / 64).clamp(START_POLL_MIN, POLL)).await;
}

/// The directory, size and settings of a local cluster.
pub struct Layout {
    pub dir: PathBuf,
    pub members: u16,
    /// The load balancer's port. Member n uses this plus n.
    pub api_port: u16,
    pub addresses: AddressFlags,
    pub election: ElectionFlags,
    pub retention: RetentionFlags,
    pub audit: AuditFlags,
    pub authentication: AuthenticationFlags,
    /// Where the cloud provider listens.
    pub cloud_socket: Option<PathBuf>,
    pub tasks: TaskFlags,
    /// Whether the members serve the load generator of `rutter-bench`.
    pub load_generator: bool,
    /// The members' program; `None` for this one.
    pub program: Option<PathBuf>,
}

/// Parses the first port of a local cluster. The cluster's other ports follow it, so they must
/// exist too.
pub fn base_port() -> clap::builder::RangedI64ValueParser<u16> {
    clap::value_parser!(u16).range(1024..=65000)
}

pub(crate) fn is_fork(dir: &Path) -> bool {
    dir.join(FORK_REPORT).exists()
}

pub fn address(port: u16) -> String {
    format!("127.0.0.1:{port}")
}

/// Whether a member has a name and addresses that `rutter up` gives. A standalone `m1` with the
/// default addresses does not count, although `--api-port 6442` gives the same.
pub(crate) fn is_member_of_up(name: &str, api: &str, link: &str) -> bool {
    let port = |text: &str| text.strip_prefix("127.0.0.1:")?.parse::<u16>().ok();
    let offset = port(link).zip(port(api)).and_then(|(link, api)| link.checked_sub(api));
    let is_named = (1..=MEMBERS_MAX).any(|number| name == format!("m{number}"));
    is_named && offset == Some(LINK_OFFSET) && link != STANDALONE_LINK
}

impl Layout {
    /// The administrator's kubeconfig of the first member that has written one.
    pub fn kubeconfig(&self) -> PathBuf {
        let of = |number: u16| self.member_dir(number).join("admin.kubeconfig");
        self.joined().into_iter().map(of).find(|path| path.exists()).unwrap_or_else(|| of(1))
    }

    /// The number of the member of this name; `None` for a node.
    pub(crate) fn number(&self, name: &str) -> Option<u16> {
        name.strip_prefix('m')?.parse().ok()
    }

    pub fn link(&self, number: u16) -> String {
        address(self.api_port + number + LINK_OFFSET)
    }

    pub fn member_dir(&self, number: u16) -> PathBuf {
        self.dir.join(format!("members/m{number}"))
    }

    pub(crate) fn directory_state(&self, number: u16) -> DirectoryState {
        DirectoryState::read(&self.member_dir(number))
    }

    /// The members that have already joined the cluster.
    pub(crate) fn joined(&self) -> Vec<u16> {
        (1..=MEMBERS_MAX)
            .filter(|number| self.directory_state(*number) == DirectoryState::Member)
            .collect()
    }

    pub(crate) fn process(&self, number: u16, mode: &StartMode) -> ProcessSpec {
        let name = format!("m{number}");
        let port = self.api_port + number;
        let words = [
            "control",
            "--name",
            &name,
            "--dir",
            &self.member_dir(number).display().to_string(),
            "--with-parent",
        ];
        let mut arguments: Vec<String> = words.map(str::to_owned).to_vec();
        arguments.extend(["--api".into(), address(port), "--link".into(), self.link(number)]);
        arguments.extend(self.addresses.arguments());
        arguments.extend(self.election.argument());
        arguments.extend(self.retention.arguments());
        arguments.extend(self.audit.arguments(&self.member_dir(number)));
        arguments.extend(self.authentication.arguments());
        let cloud = self.cloud_socket.as_ref();
        arguments.extend(cloud.map(|socket| format!("--cloud=unix:{}", socket.display())));
        arguments.extend(self.tasks.arguments());
        arguments.extend(self.load_generator.then(|| "--load-generator".into()));
        let mut token = None;
        match mode {
            StartMode::Found => arguments.push("--found".into()),
            StartMode::Resume => {}
            StartMode::Join(join_token) => {
                let others = (1..=self.members)
                    .filter(|other| *other != number)
                    .map(|other| self.link(other));
                let others: Vec<String> = others.collect();
                arguments.extend(["--join".into(), others.join(",")]);
                token = Some(join_token.clone());
            }
        }
        let log = self.dir.join(format!("{name}.log"));
        ProcessSpec { name, log, program: self.program.clone(), arguments, token }
    }
}

/// The contents of a member's directory.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum DirectoryState {
    Empty,
    Member,
    /// A member that was removed from the cluster.
    Removed,
    /// Reading the identity has failed with this message. The member may still be intact.
    Unreadable(String),
}

impl DirectoryState {
    fn read(member: &Path) -> Self {
        use std::io::ErrorKind::{InvalidData, NotADirectory, NotFound};
        let path = member.join("identity.json");
        let text = match std::fs::read_to_string(&path) {
            Ok(text) => text,
            Err(error) if matches!(error.kind(), NotFound | NotADirectory | InvalidData) => {
                return Self::Empty;
            }
            Err(error) => return Self::Unreadable(format!("{}: {error}", path.display())),
        };
        // The member itself reports invalid JSON when it starts.
        let identity: serde_json::Value = serde_json::from_str(&text).unwrap_or_default();
        if identity["removed"] == true { Self::Removed } else { Self::Member }
    }
}

pub(crate) enum StartMode {
    Found,
    /// Resume from the member's directory.
    Resume,
    /// Join with this token.
    Join(String),
}

/// An administrator's client for each member.
pub fn targets(layout: &Layout) -> Result<Vec<ApiClient>, Failure> {
    let mut config = kubeconfig::read(&layout.kubeconfig())?;
    let each = (1..=layout.members).map(|number| {
        config.server = format!("https://{}", address(layout.api_port + number));
        ApiClient::new(&config)
    });
    each.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    #[test]
    fn a_standalone_member_is_not_taken_for_one_of_up() {
        assert!(is_member_of_up("m1", "127.0.0.1:6444", "127.0.0.1:6544"));
        assert!(!is_member_of_up("m1", "127.0.0.1:6443", "127.0.0.1:6543"));
        assert!(!is_member_of_up("m1", "0.0.0.0:6444", "127.0.0.1:6544"));
        assert!(!is_member_of_up("host", "127.0.0.1:6444", "127.0.0.1:6544"));
    }

    #[test]
    fn a_member_whose_identity_cannot_be_read_does_not_count_as_lost() {
        let dir = tempfile::tempdir().expect("a directory");
        assert_eq!(DirectoryState::read(dir.path()), DirectoryState::Empty);

        std::fs::create_dir(dir.path().join("identity.json")).expect("creates");
        assert_matches!(DirectoryState::read(dir.path()), DirectoryState::Unreadable(_));
    }
}
