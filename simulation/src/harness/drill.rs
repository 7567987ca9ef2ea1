//! A drill: the operator recovers a backup and starts the copy at another address, while the
//! cluster goes on. The copy runs no controllers, because the evidence would mix their work with
//! that of the cluster. No node knows its address.
use super::Harness;
use super::addresses::{CLUSTER, name};
use super::keys::DiskKeyFile;
use super::recovery::Recovered;
use crate::adapters::disk::Device;
use crate::adapters::network::Network;
use crate::faults::{Disaster, FaultTarget as _, PlannedFault};
use crate::world::clock::Timed;
use crate::world::polling::POLL_INTERVAL;
use crate::world::trace::Node;
use consensus::{Health, MemberInfo, RecoveryError, Tuning};
use control::config::AddressSettings;
use control::directory::MemberIdentity;
use control::encryption::key_store::KeyStore;
use control::error::ControlError;
use control::member_protocol::standing::Standing;
use control::wiring::{MemberParts, wire};
use link::peer::Peer;
use std::sync::Arc;
use std::time::Duration;
use store::log::Log;

/// The machine of the copy.
const COPY: Node = Node(90);
/// The amount of a fault whose copy reaches no member until its end.
const CUT_OFF: u64 = 2;
/// How long after the fault's end the operator leaves a copy running that has not stopped itself.
const LEFT_RUNNING: Duration = Duration::from_secs(20);

impl Harness {
    /// Does nothing without a leader, or during another drill.
    pub(super) fn begin_drill(&self, step: &PlannedFault) {
        if self.lock().recovery.is_copy_running {
            return;
        }
        // The backups of other faults have their start time as their number.
        let backup = u64::MAX - step.at;
        self.continue_backup(backup);
        let recovered =
            match self.recovered_files(Disaster::OldBackup(backup), COPY, Standing::Copy) {
                Ok(Some(recovered)) => recovered,
                Ok(None) | Err(RecoveryError::Empty) => return,
                Err(error) => panic!("the recovery failed: {error}"),
            };

        self.lock().recovery.is_copy_running = true;
        if step.amount == CUT_OFF {
            self.change_links_of_copy(Network::cut);
        }
        let harness = self.clone();
        self.world.spawn_on(COPY, "copy", async move {
            // A copy may also fail for another reason, such as a format that it cannot read.
            let is_refused =
                matches!(harness.run_copy(recovered).await, Err(ControlError::OriginalRuns { .. }));
            let mut inner = harness.lock();
            *inner.outcomes.entry("copies refused").or_insert(0) += u64::from(is_refused);
        });
        let watching = self.clone().watch_drill(Duration::from_millis(step.lasts));
        self.world.spawn_on(Node::default(), "drill", watching);
    }

    /// Returns the members that have given way to a copy.
    pub(crate) fn stopped_by_copies(&self) -> Vec<Timed<String>> {
        self.lock().recovery.stopped_by_copies.clone()
    }

    /// Runs the copy until it fails.
    async fn run_copy(&self, recovered: Recovered) -> Result<(), ControlError> {
        let Recovered { plan, files, authority, .. } = recovered;
        let device = Device::new(&self.world, COPY, self.scenario.disk_micros * 1_000);
        device.replace_files(&files);
        let disk = device.open();
        let id = plan.founder.id;
        let parts = MemberParts {
            pid: COPY.0.into(),
            info: MemberInfo { id, ..self.info(COPY) },
            identity: MemberIdentity {
                cluster: CLUSTER.into(),
                name: name(COPY),
                id,
                founder: true,
                members: Vec::new(),
                replaces: None,
                removed: false,
                entered: true,
            },
            authority: Some(authority),
            authority_store: self.certificates.of_member(COPY),
            log: Log::open(disk.clone(), self.log_options()).expect("a recovered log is intact"),
            keys: KeyStore::open(DiskKeyFile(disk.clone(), device), None)?,
            disk,
            checkpoints: None,
            index: None,
            sessions: self.open_member(COPY, &Peer::Member(name(COPY)))?.1,
            member_sessions: None,
            raft_tasks: rt::Spawner::default(),
            tuning: Tuning::default(),
            addresses: AddressSettings::default(),
            audit: None,
            cloud: None,
            others: Vec::new(),
            extensions: Some(Arc::new(self.webhooks.clone())),
            load_generator: false,
            console: None,
        };
        let mut wired = wire(parts).await?;
        wired.begin_succession();
        loop {
            if let Some(refusal) = wired.operator.link_server.succession.refusal() {
                wired.stop.stop();
                return Err(refusal);
            }
            rt::sleep(POLL_INTERVAL).await;
        }
    }

    /// Notes the members that stop, and ends the drill.
    async fn watch_drill(self, lasts: Duration) {
        let began = rt::now();
        let mut is_over = false;
        while rt::now().since(began) < lasts + LEFT_RUNNING {
            rt::sleep(POLL_INTERVAL).await;
            if !is_over && rt::now().since(began) >= lasts {
                self.change_links_of_copy(Network::restore);
                is_over = true;
            }
            // The former members of a real recovery are not among these.
            for node in self.members() {
                let health = self.member(node).map(|member| member.status().health);
                if matches!(health, Some(Health::Superseded { .. })) {
                    self.lock().recovery.stopped_by_copies.push(Timed::now(name(node)));
                }
            }
        }
        self.world.kill(COPY);
        self.lock().recovery.is_copy_running = false;
    }

    fn change_links_of_copy(&self, change: fn(&Network, Node, Node)) {
        for member in self.devices.keys() {
            change(&self.network, COPY, *member);
            change(&self.network, *member, COPY);
        }
    }
}
