//! The scheduling fields that the pods of one workload share. They are decoded once for all those
//! pods.
use super::resources::Resources;
use super::terms::{AffinityTerm, PodSelector, RULES_READ_MAX, SpreadConstraint, affinity_terms};
use crate::id::Id;
use crate::limits::SCORED_REQUESTS;
use api::kinds::core::pod::resources;
use api::quantity::{Amounts, Quantity};
use api::scheduling::{HostPort, host_ports};
use api::selector::LabelSelector;
use api::typed::core_v1::{Container, Pod, PodSpec, Volume};
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The profile of a pod without `spec.schedulerName`.
pub(crate) const DEFAULT_SCHEDULER: &str = "default-scheduler";

/// The decoded scheduling fields of a pod's spec.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Template {
    pub(crate) id: Id,
    pub(crate) scheduler_name: Arc<str>,
    pub(crate) priority: i64,
    pub(crate) may_preempt: bool,
    pub(crate) has_resource_claims: bool,
    /// What the pod takes from its node, including its overhead and one unit of `pods`.
    pub(crate) requests: Resources,
    /// Like `requests`, with defaults for containers that request no CPU or no memory.
    pub(crate) scored_requests: Resources,
    /// Like `scored_requests`, for the pod that is being scheduled. Kubernetes 1.36 ignores its
    /// pod-level requests there.
    pub(crate) incoming_requests: Resources,
    /// The host ports. They are sorted, like `disks`, so that a conflict is found by binary search.
    pub(crate) ports: Vec<HostPort>,
    pub(crate) disks: Vec<InlineDisk>,
    pub(crate) images: Vec<Id>,
    pub(crate) containers: usize,
    /// The pod uses `matchLabelKeys` or `mismatchLabelKeys`.
    pub(crate) reads_labels: bool,
    pub(crate) node_selector: Option<LabelSelector>,
    pub(crate) tolerations: Vec<Value>,
    pub(crate) terms: Vec<AffinityTerm>,
    pub(crate) spread: Vec<(SpreadConstraint, Arc<PodSelector>)>,
}

/// A network disk that a pod names without a claim. Pods on one node can share it only if all of
/// them only read.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct InlineDisk {
    name: String,
    read_only: bool,
}

impl Template {
    pub(crate) fn shares_port(&self, other: &Self) -> bool {
        let (few, many) =
            if self.ports.len() < other.ports.len() { (self, other) } else { (other, self) };
        few.ports.iter().any(|port| port.clashes_with_any(&many.ports))
    }

    /// Whether both pods name the same disk, and at least one of them writes to it.
    pub(crate) fn shares_disk(&self, other: &Self) -> bool {
        let (few, many) =
            if self.disks.len() < other.disks.len() { (self, other) } else { (other, self) };
        few.disks.iter().any(|disk| {
            // Of the disks with one name, a writable one comes first.
            let first = many.disks.partition_point(|taken| taken.name < disk.name);
            let taken = many.disks.get(first).filter(|taken| taken.name == disk.name);
            taken.is_some_and(|taken| !(taken.read_only && disk.read_only))
        })
    }

    /// Decodes a template from `pod`, which has only the fields of an `Excerpt`. Sums, hashes and
    /// sorted lists are prepared here once, because the plug-ins read them for every node.
    fn read(id: Id, pod: Pod<'_>) -> Self {
        let spec = pod.spec();
        let containers = || spec.init_containers().iter().chain(spec.containers());
        let images = containers().map(Container::image);
        let images = images.chain(spec.volumes().iter().map(|volume| volume.image().reference()));
        let node_selector = spec.node_selector().json();

        // The filter uses the real requests. The score gives defaults to containers without
        // requests, so that such pods do not look free. Kubernetes ignores pod-level requests in
        // the score of the incoming pod, so its sum is taken before they are added.
        let mut scored = resources::aggregate_containers(spec.json(), scored_container_requests);
        let incoming_requests = with_overhead(scored.clone(), spec);
        if !resources::amounts(spec.resources().requests().json()).is_empty() {
            // With pod-level requests, only a resource that nothing in the pod requests gets the
            // defaults.
            scored.extend(resources::requests(spec.json()));
        }

        Self {
            id,
            scheduler_name: match spec.scheduler_name() {
                "" => DEFAULT_SCHEDULER.into(),
                name => name.into(),
            },
            priority: spec.priority().unwrap_or(0),
            may_preempt: spec.preemption_policy() != "Never",
            has_resource_claims: !spec.resource_claims().is_empty(),
            requests: with_overhead(resources::requests(spec.json()), spec),
            scored_requests: with_overhead(scored, spec),
            incoming_requests,
            ports: sorted(host_ports(pod.json())),
            disks: sorted(spec.volumes().iter().flat_map(inline_disks).collect()),
            images: images.filter(|image| !image.is_empty()).map(image_id).collect(),
            containers: containers().count(),
            // An excerpt has labels only if `matchLabelKeys` or `mismatchLabelKeys` may name them.
            reads_labels: !pod.metadata().labels().json().is_null(),
            node_selector: node_selector.is_object().then(|| LabelSelector::of_map(node_selector)),
            tolerations: spec.tolerations().as_slice().to_vec(),
            terms: affinity_terms(pod),
            spread: spread_constraints(pod),
        }
    }
}

/// Reads the pod's spread constraints, each with the selector of the pods that it counts.
fn spread_constraints(pod: Pod<'_>) -> Vec<(SpreadConstraint, Arc<PodSelector>)> {
    let constraints = pod.spec().topology_spread_constraints().iter().take(RULES_READ_MAX);
    constraints
        .map(|constraint| {
            let selector = PodSelector::of_constraint(constraint, pod.metadata());
            (SpreadConstraint::read(constraint), selector)
        })
        .collect()
}

fn sorted<T: Ord>(mut items: Vec<T>) -> Vec<T> {
    items.sort_unstable();
    items
}

/// Returns a container's requests, with defaults for CPU and memory if it has none.
fn scored_container_requests(container: &Value) -> Amounts {
    let mut requests = resources::container_requests(container);
    for (name, default) in SCORED_REQUESTS {
        requests
            .entry(name.into())
            .or_insert_with(|| Quantity::parse(default).unwrap_or(Quantity::ZERO));
    }
    requests
}

/// Adds the pod's overhead, and the one unit of `pods` that each pod takes.
fn with_overhead(mut requests: Amounts, spec: PodSpec<'_>) -> Resources {
    resources::add(&mut requests, &resources::amounts(spec.overhead().json()));
    Resources::of(
        requests
            .iter()
            .map(|(name, amount)| (name.as_str(), amount.thousandths()))
            .chain([("pods", 1_000)]),
    )
}

/// Hashes an image's name. A name without a tag means the tag `latest`.
fn image_id(image: &str) -> Id {
    let tagged = image.rsplit('/').next().is_some_and(|last| last.contains(':'));
    if tagged { Id::of_text(image) } else { Id::of_text(format!("{image}:latest")) }
}

fn inline_disks(volume: Volume<'_>) -> Vec<InlineDisk> {
    let mut disks = Vec::new();
    let mut add = |name, read_only| disks.push(InlineDisk { name, read_only });
    if let Some(disk) = volume.aws_elastic_block_store().present() {
        // Not even readers can share this kind of disk.
        add(format!("awsElasticBlockStore {}", disk.volume_id()), false);
    }
    if let Some(disk) = volume.gce_persistent_disk().present() {
        add(format!("gcePersistentDisk {}", disk.pd_name()), disk.read_only());
    }
    if let Some(disk) = volume.iscsi().present() {
        add(format!("iscsi {}", disk.iqn()), disk.read_only());
    }
    let rbd = volume.rbd();
    for monitor in rbd.monitors() {
        add(format!("rbd {:?}", (monitor, rbd.pool(), rbd.image())), rbd.read_only());
    }
    disks
}

/// The decoded templates by their JSON.
#[derive(Clone, Debug, Default)]
pub(crate) struct Templates {
    by_json: BTreeMap<Box<[u8]>, Arc<Template>>,
    /// The size after unused templates were last removed.
    used: usize,
}

impl Templates {
    /// Returns the template with this JSON, and decodes it if it is new.
    pub(crate) fn get(&mut self, json: &[u8]) -> Arc<Template> {
        if let Some(known) = self.by_json.get(json) {
            return known.clone();
        }
        // Unused templates are removed only when the map has doubled, which keeps the mean cost
        // constant.
        if self.by_json.len() > 2 * self.used {
            self.by_json.retain(|_, template| Arc::strong_count(template) > 1);
            self.used = self.by_json.len();
        }
        let pod = model::json::value(json).unwrap_or_default();
        let template = Arc::new(Template::read(Id::of_text(json), Pod::new(&pod)));
        self.by_json.insert(json.into(), template.clone());
        template
    }
}
