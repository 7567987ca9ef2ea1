//! The hollow nodes of a test: which there are, and how they start.
use crate::error::TestError;
use crate::limits::{POLL, START_MAX};
use api::kinds::conditions::is_true;
use api::typed::core_v1::{Node, Pod};
use api::unstructured::{at, set};
use control::single::test_cluster::TestCluster;
use node::hollow::RunTime;
use serde_json::{Value, json};
use std::net::Ipv4Addr;
use store::view::View;

const HOSTNAME: &str = "kubernetes.io/hostname";
const ZONE: &str = "topology.kubernetes.io/zone";
/// The prefixes of the taints that tell the state of a node, and not what it is.
const STATE_TAINTS: [&str; 2] = ["node.kubernetes.io/", "node.cloudprovider.kubernetes.io/"];
/// The address before that of the first node. Its range is reserved for tests (RFC 2544).
const ADDRESSES: Ipv4Addr = Ipv4Addr::new(198, 18, 0, 0);

/// Which nodes a cluster gets in addition to those of its origin.
pub struct NodeOptions {
    /// `None`: one for each template, or else one unless the origin has ready nodes.
    pub count: Option<u16>,
    /// Nodes whose sizes, labels, taints and devices the new ones take in turn.
    pub templates: Vec<Value>,
    /// The number of zones. `None`: a template keeps its zone, and other nodes are in the first.
    pub zones: Option<u8>,
}

/// The nodes that get an agent.
pub(crate) struct HollowNodes {
    /// The names of those that were ready in the cluster of `--from`.
    adopted: Vec<String>,
    /// The Nodes to create.
    new: Vec<Value>,
}

impl HollowNodes {
    /// `origin` has the objects with which the cluster starts.
    pub(crate) fn plan(options: &NodeOptions, origin: Option<&View>) -> Self {
        let existing = origin.iter().flat_map(|view| view.list(Node::RESOURCE, None));
        let existing = Vec::from_iter(existing.map(|node| node.value()));
        let name_of = |node: &Value| Node::new(node).metadata().name().to_owned();
        let ready = existing.iter().filter(|node| is_true(node, "Ready"));
        let adopted = Vec::from_iter(ready.map(name_of));
        let mut taken = std::collections::BTreeSet::from_iter(existing.iter().map(name_of));

        let templates = &options.templates;
        let usual =
            if templates.is_empty() { usize::from(adopted.is_empty()) } else { templates.len() };
        let count = options.count.map_or(usual, Into::into);
        let mut new = Vec::with_capacity(count);
        // The next number to try in the name of each template.
        let mut numbers = vec![1; templates.len().max(1)];
        for index in 0..count {
            let which = index % numbers.len();
            let template = templates.get(which).unwrap_or(&Value::Null);
            let name = loop {
                let name = numbered_name(template, numbers[which]);
                numbers[which] += 1;
                if taken.insert(name.clone()) {
                    break name;
                }
            };
            let mut node = from_template(template, &name, address(taken.len()));
            if options.zones.is_some() || Node::new(&node).metadata().labels().get(ZONE).is_none() {
                let zone = index % usize::from(options.zones.unwrap_or(1)) + 1;
                set(&mut node, &["metadata", "labels", ZONE], format!("zone-{zone}"));
            }
            new.push(node);
        }
        Self { adopted, new }
    }

    /// Starts the agents with `tasks`, and returns when pods can be bound to the new nodes.
    pub(crate) async fn start(
        &self,
        cluster: &TestCluster,
        tasks: &rt::Spawner,
        run_time: RunTime,
    ) -> Result<(), TestError> {
        let created = cluster.create_nodes(&self.new).await;
        created.map_err(|error| TestError::failed(error, "correct the Nodes of --nodes-from"))?;

        // Without its range, an agent would report its Node and all its pods as not ready.
        await_all(cluster, self.adopted.iter().map(String::as_str), has_pod_range).await?;

        let view = cluster.member.view();
        let waiting = Vec::from_iter(self.new.iter().map(|node| Node::new(node).metadata().name()));
        for name in self.adopted.iter().map(String::as_str).chain(waiting.iter().copied()) {
            // A controller may have deleted an adopted one already.
            let Some(node) = view.get(Node::RESOURCE, "", name) else { continue };
            let node = node.value();
            let pods = view.list_by_field(Pod::RESOURCE, "spec.nodeName", name);
            let pods = Vec::from_iter(pods.map(|pod| pod.value()));
            let sessions = cluster.sessions(name);
            let members =
                cluster.member.members().into_iter().map(|entry| entry.info.link).collect();
            tasks.spawn("hollow node", async move {
                let node = Node::new(&node);
                let agent =
                    node::hollow::agent(node, &pods, run_time, members, sessions, None).await;
                drop(pods);
                agent.run().await;
            });
        }

        await_all(cluster, waiting.into_iter(), takes_pods).await
    }
}

/// Waits until each of these Nodes has met the condition.
async fn await_all(
    cluster: &TestCluster,
    names: impl Iterator<Item = &str>,
    condition: fn(&View, &str) -> bool,
) -> Result<(), TestError> {
    let waiting = async {
        for name in names {
            while !condition(&cluster.member.view(), name) {
                rt::sleep(POLL / 20).await;
            }
        }
    };
    rt::timeout(START_MAX, waiting).await.ok_or_else(|| {
        TestError::failed("the nodes did not become ready", "check --without, or use --nodes 0")
    })
}

/// A Node that a controller has deleted needs none.
fn has_pod_range(view: &View, name: &str) -> bool {
    let node = view.get(Node::RESOURCE, "", name);
    node.is_none_or(|node| Node::FIELD.spec().pod_cidr().decode(node).is_string())
}

fn takes_pods(view: &View, name: &str) -> bool {
    view.get(Node::RESOURCE, "", name).is_some_and(|node| {
        let node = node.value();
        is_true(&node, "Ready")
            && !Node::new(&node).spec().taints().iter().any(|taint| is_of_state(taint.key()))
    })
}

fn is_of_state(taint_key: &str) -> bool {
    STATE_TAINTS.iter().any(|prefix| taint_key.starts_with(prefix))
}

/// The first node of a template has its name, and further ones have a number after it.
fn numbered_name(template: &Value, number: usize) -> String {
    match Node::new(template).metadata().name() {
        "" => format!("n{number}"),
        name if number == 1 => name.into(),
        name => format!("{name}-{number}"),
    }
}

fn address(number: usize) -> Ipv4Addr {
    let number = u32::try_from(number).expect("the nodes fit into memory");
    Ipv4Addr::from_bits(ADDRESSES.to_bits() + number)
}

/// Returns a Node with the labels, taints, size and devices of `template`, which may be null.
fn from_template(template: &Value, name: &str, address: Ipv4Addr) -> Value {
    let template = Node::new(template);
    let status = template.status();
    let given_capacity = status.capacity().json().as_object().into_iter().flatten();
    let given_allocatable = status.allocatable().json().as_object().into_iter().flatten();
    // Each of the two stands in for the other, and a large size for both.
    let mut capacity = json!({"cpu": "64", "memory": "256Gi", "ephemeral-storage": "1Ti"});
    for (resource, amount) in given_allocatable.clone().chain(given_capacity) {
        capacity[resource] = amount.clone();
    }
    let mut allocatable = capacity.clone();
    for (resource, amount) in given_allocatable {
        allocatable[resource] = amount.clone();
    }

    let taints = template.spec().taints().iter().filter(|taint| !is_of_state(taint.key()));
    let mut node = json!({
        "apiVersion": "v1", "kind": "Node",
        "metadata": {"name": name, "labels": {}},
        "status": {
            "capacity": capacity, "allocatable": allocatable,
            "addresses": [{"type": "InternalIP", "address": address.to_string()}],
        },
    });
    set(&mut node, &["spec", "taints"], Vec::from_iter(taints.map(|taint| taint.json().clone())));
    for (key, value) in template.metadata().labels().iter() {
        set(&mut node, &["metadata", "labels", key], value);
    }
    set(&mut node, &["metadata", "labels", HOSTNAME], name);
    for field in ["nodeInfo", "runtimeHandlers"] {
        let given = at(status.json(), field);
        if !given.is_null() {
            set(&mut node, &["status", field], given.clone());
        }
    }
    node
}
