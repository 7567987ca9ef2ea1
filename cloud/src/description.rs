//! Keeps what the cloud offers in the ConfigMap `kube-system/cloud`. Each key of its data is a
//! group of machines.
use crate::limits::CLOUD_ITEMS_MAX;
use crate::messages::{Cloud, Group, Placement};
use crate::provider::CloudError;
use api::cloud::{self, InstanceRecord, LOAD_BALANCERS_LABEL, PROVIDER_LABEL};
use api::quantity::Quantity;
use api::typed::core_v1::ConfigMap;
use api::validation::names;
use controllers::framework::writes::{create, replace};
use model::command::Write;
use model::object::Object;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, BTreeSet};
use store::view::View;

/// A node's name is that of its group and a revision, and must be a label's value.
const GROUP_NAME_BYTES_MAX: usize = 40;
/// cluster-autoscaler's `--scale-down-unneeded-time`.
pub const IDLE_SECONDS_DEFAULT: u32 = 600;

/// A group, as the ConfigMap stores it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct GroupRecord {
    pub nodes_max: u32,
    /// The machines that stay for their local volumes, although their Nodes were deleted.
    pub machines_without_node: u32,
    pub idle_seconds: u32,
    /// They include the labels of the zone, the region and the type.
    pub labels: BTreeMap<String, String>,
    pub allocatable: BTreeMap<String, String>,
}

/// Returns the write that marks the ConfigMap as that of a provider, unless it is marked.
pub fn announce(view: &View) -> Option<Write> {
    let key = cloud::key();
    let old = view.get_key(&key);
    if old.is_some_and(|old| old.facet.label(PROVIDER_LABEL).is_some()) {
        return None;
    }
    let description = "What the cloud provider offers. The leader writes it.";
    let config_map = json!({
        "apiVersion": ConfigMap::API_VERSION, "kind": ConfigMap::KIND,
        "metadata": {
            "namespace": &*key.namespace, "name": &*key.name, "labels": {PROVIDER_LABEL: ""},
            "annotations": {"kubernetes.io/description": description},
        },
    });
    // So small an object can always be encoded.
    match old {
        Some(old) => replace(old, &config_map).ok().flatten(),
        None => create(ConfigMap::RESOURCE, &config_map).ok(),
    }
}

/// Checks that everything in the provider's description can be stored in a Node.
pub fn check(cloud: &Cloud) -> Result<(), CloudError> {
    let mut problems = names::label(&cloud.name);
    let names: BTreeSet<&str> = cloud.groups.iter().map(|group| &*group.name).collect();
    if names.len() < cloud.groups.len() || names.len() > CLOUD_ITEMS_MAX {
        problems.push(format!("there must be at most {CLOUD_ITEMS_MAX} groups, each named once"));
    }
    for group in &cloud.groups {
        let about = |problem| format!("group {:?}: {problem}", group.name);
        problems.extend(group_problems(group).into_iter().map(about));
    }
    match problems.first() {
        Some(problem) => Err(CloudError::Failed(format!("its description is invalid: {problem}"))),
        None => Ok(()),
    }
}

/// Returns the write that brings the ConfigMap up to date with a checked description. `kept` has
/// the group of each machine without a Node.
pub fn record(settings: &Object, cloud: &Cloud, kept: &[&str]) -> Option<Write> {
    let mut config_map = settings.value();
    let labels = ConfigMap::FIELD.metadata().labels();
    labels.insert(&mut config_map, PROVIDER_LABEL, &*cloud.name);
    labels.insert(&mut config_map, LOAD_BALANCERS_LABEL, cloud.load_balancers.to_string());

    let entry = |group: &Group| {
        let machines_without_node = kept.iter().map(|name| u32::from(*name == group.name)).sum();
        let record = GroupRecord { machines_without_node, ..of_group(group) };
        (group.name.clone(), json!(record).to_string().into())
    };
    let data: Map<String, Value> = cloud.groups.iter().map(entry).collect();
    ConfigMap::FIELD.data().set_or_remove(&mut config_map, (!data.is_empty()).then_some(data));
    // `check` has limited the size.
    replace(settings, &config_map).ok().flatten()
}

/// Reads the groups from the ConfigMap, by name.
pub fn groups(settings: &Object) -> BTreeMap<String, GroupRecord> {
    let config_map = settings.value();
    let entries = ConfigMap::new(&config_map).data().iter();
    // An entry that does not decode is no group, so no node is added for it.
    entries
        .filter_map(|(name, text)| Some((name.into(), serde_json::from_str(text).ok()?)))
        .collect()
}

/// The record of a machine of which only the place and the type are known.
pub fn placed(placement: Option<&Placement>) -> InstanceRecord {
    let Placement { region, zone, instance_type } = placement.cloned().unwrap_or_default();
    InstanceRecord { region, zone, instance_type, ..InstanceRecord::default() }
}

fn of_group(group: &Group) -> GroupRecord {
    let mut labels = group.labels.clone();
    let place = placed(group.placement.as_ref());
    labels.extend(place.labels().map(|(name, value)| (name.into(), value.into())));
    let idle_seconds = Some(group.idle_seconds).filter(|seconds| *seconds > 0);
    GroupRecord {
        nodes_max: group.nodes_max,
        machines_without_node: 0,
        idle_seconds: idle_seconds.unwrap_or(IDLE_SECONDS_DEFAULT),
        labels,
        allocatable: group.allocatable.clone(),
    }
}

fn group_problems(group: &Group) -> Vec<String> {
    let mut problems = names::label(&group.name);
    if group.name.len() > GROUP_NAME_BYTES_MAX {
        problems.push(format!("its name must have at most {GROUP_NAME_BYTES_MAX} characters"));
    }
    let record = of_group(group);
    if json!(record).to_string().len() > model::limits::OBJECT_BYTES_MAX / CLOUD_ITEMS_MAX / 2 {
        problems.push("it has too many labels and resources".into());
    }
    for (name, value) in &record.labels {
        problems.extend(names::qualified(name).into_iter().chain(names::label_value(value)));
    }
    for (name, amount) in &record.allocatable {
        problems.extend(names::qualified(name));
        if !Quantity::parse(amount).is_ok_and(|amount| !amount.is_negative()) {
            problems.push(format!("{amount:?} is not an amount of {name}"));
        }
    }
    if !record.allocatable.contains_key("pods") {
        problems.push("allocatable must say how many pods a node takes".into());
    }
    problems
}
