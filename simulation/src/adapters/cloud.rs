//! A cloud provider with machines in two zones and load balancers, and its faults. It only keeps
//! records; `harness/cloud.rs` starts and stops the machines.
use crate::world::clock::{Nanos, Timed, task_time};
use crate::world::random::RandomStream;
use cloud::messages::{
    Cloud, Group, Instance, LoadBalancer, LoadBalancerSpec, NewInstance, Placement,
};
use cloud::provider::{CloudError, CloudProvider, Reply};
use model::revision::Revision;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The zones. Each has one group of the same name.
pub(crate) const ZONES: [&str; 2] = ["zone-a", "zone-b"];
/// The label of the nodes in a group.
pub(crate) const POOL_LABEL: (&str, &str) = ("example.com/pool", "added");
pub(crate) const GROUP_NODES_MAX: u32 = 2;
pub(crate) const IDLE_SECONDS: u32 = 4;
/// How many machines can be created in one run.
pub(crate) const SPARE_MACHINES: u16 = 24;
/// The interval of [`SimulatedCloud::tick`], which is the cloud's clock.
pub(crate) const TICK: Duration = Duration::from_millis(100);
/// Ticks for which a list may be wrong, as the interface allows.
const STALE_TICKS_MAX: u64 = 290;
/// A little more than the time limit of a call.
const HUNG_TICKS: u64 = 320;
/// Ticks by which a call may be late.
const LATE_TICKS_MAX: u64 = 150;

/// A fault of the cloud's API.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum CloudFault {
    Throttled,
    /// A call takes effect, and fails or never returns.
    LostReplies,
    /// A call fails, and takes effect later.
    LateCalls,
    /// Lists show the cloud as it was when the fault began.
    StaleLists,
    /// Lists lack the machine of the agent with this number.
    Unlisted(u16),
    /// The machines of the zone with this index are off, and none can be created there.
    ZoneDown(usize),
}

/// A machine that exists or has existed.
#[derive(Clone, Debug)]
pub struct CloudMachine {
    cluster: String,
    pub(crate) instance: Instance,
    /// The number of its agent.
    pub(crate) number: u16,
    boots_at_tick: u64,
    /// A revision that was committed before it ended, and who ended it.
    pub(crate) ended: Option<(Revision, Ending)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ending {
    Deleted,
    Fault,
}

/// What was done in the cloud.
#[derive(Clone, Debug, Default)]
pub struct CloudHistory {
    pub(crate) machines: Vec<CloudMachine>,
    /// The cluster and the Service's uid of each load balancer that was ensured, and deleted, with
    /// the time of the first such call.
    pub(crate) ensured: BTreeMap<(String, String), Nanos>,
    pub(crate) deleted: BTreeMap<(String, String), Nanos>,
    /// The IDs of machines that Rutter has tried to delete, but had not created.
    pub(crate) foreign_deletions: Vec<Timed<String>>,
    /// The IDs of the machines that Rutter has deleted.
    pub(crate) deleted_machines: Vec<Timed<String>>,
}

/// A call that changes the cloud.
type Change = Box<dyn FnOnce(&mut State) + Send>;

/// Clones share the cloud.
#[derive(Clone)]
pub struct SimulatedCloud(Arc<Mutex<State>>);

struct State {
    history: CloudHistory,
    /// By cluster and uid.
    load_balancers: BTreeMap<(String, String), (LoadBalancer, LoadBalancerSpec)>,
    addresses_taken: u32,
    /// The agent numbers of the next machines.
    spare: std::ops::Range<u16>,
    /// The active faults, with the tick at which each began.
    faults: BTreeMap<CloudFault, u64>,
    stale: (Vec<CloudMachine>, Vec<(String, LoadBalancer)>),
    late: Vec<(u64, Change)>,
    tick: u64,
    revision: Revision,
    random: RandomStream,
}

impl Default for SimulatedCloud {
    fn default() -> Self {
        Self::new("", [], RandomStream::new(0, "cloud"))
    }
}

fn placement(zone: usize) -> Placement {
    let zone = ZONES[zone % ZONES.len()].into();
    Placement { region: "simulated".into(), zone, instance_type: "medium".into() }
}

impl CloudMachine {
    pub(crate) fn zone(&self) -> &str {
        self.instance.placement.as_ref().map_or("", |placement| &placement.zone)
    }
}

impl SimulatedCloud {
    /// A cloud in which the cluster has a machine for each of these nodes.
    pub(crate) fn new(
        cluster: &str,
        nodes: impl IntoIterator<Item = String>,
        random: RandomStream,
    ) -> Self {
        let mut state = State {
            history: CloudHistory::default(),
            load_balancers: BTreeMap::new(),
            addresses_taken: 0,
            spare: 1..1 + SPARE_MACHINES,
            faults: BTreeMap::new(),
            stale: Default::default(),
            late: Vec::new(),
            tick: 0,
            revision: Revision(0),
            random,
        };
        for (number, node) in (1..).zip(nodes) {
            state.add(cluster, node, number, usize::from(number), "");
            state.spare = number + 1..number + 1 + SPARE_MACHINES;
        }
        Self(Arc::new(Mutex::new(state)))
    }

    /// Advances the clock, and carries out the late calls that are due. `revision` is committed.
    pub(crate) fn tick(&self, revision: Revision) {
        let state = &mut *self.0.lock();
        state.tick += 1;
        state.revision = state.revision.max(revision);
        let now = state.tick;
        let due: Vec<_> = state.late.extract_if(.., |(at, _)| *at <= now).collect();
        due.into_iter().for_each(|(_, change)| change(state));
    }

    pub(crate) fn set_fault(&self, fault: CloudFault, is_active: bool) {
        let state = &mut *self.0.lock();
        if !is_active {
            state.faults.remove(&fault);
        } else if !state.faults.contains_key(&fault) {
            if fault == CloudFault::StaleLists {
                state.stale = (state.machines(), state.load_balancers());
            }
            state.faults.insert(fault, state.tick);
        }
    }

    pub(crate) fn heal(&self) {
        self.0.lock().faults.clear();
    }

    /// Puts a machine in the other zone in the place of the agent's machine.
    pub(crate) fn replace(&self, number: u16) {
        let state = &mut *self.0.lock();
        let Some(old) = state.end(|machine| machine.number == number, Ending::Fault) else {
            return;
        };
        let zone = usize::from(old.zone() == ZONES[0]);
        state.add(&old.cluster, old.instance.node_name, number, zone, "");
    }

    /// Destroys the oldest machine that Rutter has added.
    pub(crate) fn destroy_added(&self) {
        self.0.lock().end(|machine| !machine.instance.group.is_empty(), Ending::Fault);
    }

    /// Removes all load balancers, without a call of Rutter.
    pub(crate) fn destroy_load_balancers(&self) {
        self.0.lock().load_balancers.clear();
    }

    /// The machines that exist.
    pub(crate) fn machines(&self) -> Vec<CloudMachine> {
        self.0.lock().machines()
    }

    /// The node name of the agent with this number, and whether its machine exists.
    pub(crate) fn node(&self, number: u16) -> Option<(String, bool)> {
        let state = self.0.lock();
        let machine = state.history.machines.iter().rfind(|machine| machine.number == number)?;
        Some((machine.instance.node_name.clone(), machine.ended.is_none()))
    }

    /// The numbers of the agents whose machines are on.
    pub(crate) fn powered(&self) -> BTreeSet<u16> {
        let state = self.0.lock();
        let is_on = |machine: &&CloudMachine| {
            machine.ended.is_none()
                && machine.boots_at_tick <= state.tick
                && !state.is_down(machine.zone())
        };
        state.history.machines.iter().filter(is_on).map(|machine| machine.number).collect()
    }

    /// The load balancers with their specs, by the uid of their Service.
    pub(crate) fn load_balancers(&self) -> BTreeMap<String, (LoadBalancer, LoadBalancerSpec)> {
        let state = self.0.lock();
        state.load_balancers.iter().map(|((_, uid), found)| (uid.clone(), found.clone())).collect()
    }

    pub(crate) fn has_late_calls(&self) -> bool {
        !self.0.lock().late.is_empty()
    }

    pub(crate) fn history(&self) -> CloudHistory {
        self.0.lock().history.clone()
    }

    fn read<T: Send + 'static>(&self, read: impl FnOnce(&State) -> T) -> Reply<'_, T> {
        let mut state = self.0.lock();
        let reply = state.throttle().map(|()| read(&state));
        let delay = Duration::from_millis(state.random.between(5, 200));
        Box::pin(async move {
            rt::sleep(delay).await;
            reply
        })
    }

    fn change<T: Send + 'static>(
        &self,
        change: impl FnOnce(&mut State) -> Result<T, CloudError> + Send + 'static,
    ) -> Reply<'_, T> {
        let mut state = self.0.lock();
        let failed = || Err(CloudError::Failed("an internal error".into()));
        let (reply, hangs) = if let Err(error) = state.throttle() {
            (Err(error), false)
        } else if state.strikes(CloudFault::LateCalls) {
            let at = state.tick + state.random.between(1, LATE_TICKS_MAX);
            state.late.push((at, Box::new(|state| drop(change(state)))));
            (failed(), false)
        } else if state.strikes(CloudFault::LostReplies) {
            drop(change(&mut state));
            (failed(), state.random.chance(200))
        } else {
            (change(&mut state), false)
        };
        if hangs {
            // The cluster is not at rest until the caller has given up.
            let at = state.tick + HUNG_TICKS;
            state.late.push((at, Box::new(|_| {})));
        }
        Box::pin(async move {
            // A deleted machine has stopped after one tick.
            rt::sleep(2 * TICK).await;
            if hangs { std::future::pending().await } else { reply }
        })
    }
}

impl State {
    fn strikes(&mut self, fault: CloudFault) -> bool {
        self.faults.contains_key(&fault) && self.random.chance(700)
    }

    fn throttle(&mut self) -> Result<(), CloudError> {
        match self.strikes(CloudFault::Throttled) {
            true => Err(CloudError::Throttled("too many requests".into())),
            false => Ok(()),
        }
    }

    /// Whether the fault is active, and lists may still be wrong because of it.
    fn misleads(&self, fault: CloudFault) -> bool {
        self.faults.get(&fault).is_some_and(|since| self.tick < since + STALE_TICKS_MAX)
    }

    fn is_down(&self, zone: &str) -> bool {
        let index = ZONES.iter().position(|name| *name == zone);
        index.is_some_and(|index| self.faults.contains_key(&CloudFault::ZoneDown(index)))
    }

    fn machines(&self) -> Vec<CloudMachine> {
        let existing = self.history.machines.iter().filter(|machine| machine.ended.is_none());
        let mut machines: Vec<CloudMachine> = existing.cloned().collect();
        machines.iter_mut().for_each(|one| one.instance.stopped = self.is_down(one.zone()));
        machines
    }

    fn load_balancers(&self) -> Vec<(String, LoadBalancer)> {
        let all = self.load_balancers.iter();
        all.map(|((cluster, _), (found, _))| (cluster.clone(), found.clone())).collect()
    }

    fn add(
        &mut self,
        cluster: &str,
        node: String,
        number: u16,
        zone: usize,
        group: &str,
    ) -> Instance {
        let serial = self.history.machines.len() as u64 + 1;
        let instance = Instance {
            id: format!("i-{serial}"),
            node_name: node,
            group: group.into(),
            stopped: false,
            placement: Some(placement(zone)),
            external_addresses: vec![format!("198.18.{}.{}", serial / 250, 1 + serial % 250)],
            created_millis: serial,
        };
        let boot_ticks = if group.is_empty() { 0 } else { self.random.between(2, 20) };
        self.history.machines.push(CloudMachine {
            cluster: cluster.into(),
            instance: instance.clone(),
            number,
            boots_at_tick: self.tick + boot_ticks,
            ended: None,
        });
        instance
    }

    fn end(&mut self, is_it: impl Fn(&CloudMachine) -> bool, by: Ending) -> Option<CloudMachine> {
        let mut machines = self.history.machines.iter_mut();
        let machine = machines.find(|machine| machine.ended.is_none() && is_it(machine))?;
        machine.ended = Some((self.revision, by));
        Some(machine.clone())
    }

    fn create(&mut self, cluster: &str, new: NewInstance) -> Result<Instance, CloudError> {
        let is_it =
            |one: &CloudMachine| one.cluster == cluster && one.instance.node_name == new.node_name;
        if let Some(machine) = self.machines().into_iter().find(is_it) {
            return Ok(machine.instance);
        }
        let refused = |message: &str| CloudError::Refused(format!("{}: {message}", new.group));
        let zone = ZONES.iter().position(|zone| *zone == new.group);
        let zone = zone.ok_or_else(|| refused("there is no such group"))?;
        let number = if self.is_down(&new.group) { None } else { self.spare.next() };
        let number = number.ok_or_else(|| refused("the zone has no capacity"))?;
        Ok(self.add(cluster, new.node_name, number, zone, &new.group))
    }

    fn delete(&mut self, cluster: &str, id: String) -> Result<(), CloudError> {
        let is_it =
            |machine: &CloudMachine| machine.cluster == cluster && machine.instance.id == id;
        if self.machines().iter().any(|one| is_it(one) && one.instance.group.is_empty()) {
            self.history.foreign_deletions.push(Timed::now(id));
            return Err(CloudError::Refused("Rutter has not created this machine".into()));
        }
        if self.end(is_it, Ending::Deleted).is_some() {
            self.history.deleted_machines.push(Timed::now(id));
        }
        Ok(())
    }

    fn ensure(&mut self, cluster: String, spec: LoadBalancerSpec) -> LoadBalancer {
        let key = (cluster, spec.service_uid.clone());
        let addresses = match self.load_balancers.get(&key) {
            Some((found, _)) => found.addresses.clone(),
            None => {
                self.addresses_taken += 1;
                vec![format!(
                    "198.19.{}.{}",
                    self.addresses_taken / 250,
                    1 + self.addresses_taken % 250
                )]
            }
        };
        let found =
            LoadBalancer { service_uid: key.1.clone(), addresses, digest: spec.digest.clone() };
        self.history.ensured.entry(key.clone()).or_insert_with(task_time);
        self.load_balancers.insert(key, (found.clone(), spec));
        found
    }
}

impl CloudProvider for SimulatedCloud {
    fn describe<'a>(&'a self, _: &'a str) -> Reply<'a, Cloud> {
        let map = |entries: &[(&str, &str)]| {
            entries.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect()
        };
        let group = |zone: usize| Group {
            name: ZONES[zone].into(),
            placement: Some(placement(zone)),
            allocatable: map(&[("cpu", "4"), ("memory", "8Gi"), ("pods", "110")]),
            labels: map(&[POOL_LABEL, ("kubernetes.io/os", "linux")]),
            nodes_max: GROUP_NODES_MAX,
            idle_seconds: IDLE_SECONDS,
        };
        let groups = (0..ZONES.len()).map(group).collect();
        self.read(|_| Cloud { name: "simulated".into(), load_balancers: true, groups })
    }

    fn list_instances<'a>(&'a self, cluster: &'a str) -> Reply<'a, Vec<Instance>> {
        self.read(|state| {
            let is_stale = state.misleads(CloudFault::StaleLists);
            let machines = if is_stale { state.stale.0.clone() } else { state.machines() };
            let is_listed = |machine: &CloudMachine| {
                machine.cluster == cluster && !state.misleads(CloudFault::Unlisted(machine.number))
            };
            machines.into_iter().filter(is_listed).map(|machine| machine.instance).collect()
        })
    }

    fn create_instance<'a>(&'a self, cluster: &'a str, new: NewInstance) -> Reply<'a, Instance> {
        let cluster = cluster.to_owned();
        self.change(move |state| state.create(&cluster, new))
    }

    fn delete_instance<'a>(&'a self, cluster: &'a str, id: &'a str) -> Reply<'a, ()> {
        let cluster = cluster.to_owned();
        let id = id.to_owned();
        self.change(move |state| state.delete(&cluster, id))
    }

    fn list_load_balancers<'a>(&'a self, cluster: &'a str) -> Reply<'a, Vec<LoadBalancer>> {
        self.read(|state| {
            let is_stale = state.misleads(CloudFault::StaleLists);
            let all = if is_stale { state.stale.1.clone() } else { state.load_balancers() };
            all.into_iter().filter(|(owner, _)| owner == cluster).map(|(_, found)| found).collect()
        })
    }

    fn ensure_load_balancer<'a>(
        &'a self,
        cluster: &'a str,
        spec: LoadBalancerSpec,
    ) -> Reply<'a, LoadBalancer> {
        let cluster = cluster.to_owned();
        self.change(move |state| Ok(state.ensure(cluster, spec)))
    }

    fn delete_load_balancer<'a>(&'a self, cluster: &'a str, service_uid: &'a str) -> Reply<'a, ()> {
        let key = (cluster.to_owned(), service_uid.to_owned());
        self.change(move |state| {
            state.load_balancers.remove(&key);
            state.history.deleted.entry(key).or_insert_with(task_time);
            Ok(())
        })
    }
}
