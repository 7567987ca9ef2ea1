//! Reads the KubeSchedulerConfiguration in the ConfigMap `kube-system/kube-scheduler`. It is an
//! object and not a file, because a decision may depend only on the view.
use super::{PLUGINS, Plugin, Profile, ScoringStrategy};
use crate::pod::resources::Resource;
use crate::pod::template::DEFAULT_SCHEDULER;
use crate::pod::terms::{NodeAffinity, SpreadConstraint};
use api::typed::core_v1::{ConfigMap, TopologySpreadConstraint};
use api::unstructured::text;
use model::object::Object;
use model::object::key::Key;
use serde_json::Value;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

/// The resource, namespace and name of the object that holds the configuration.
pub(crate) const CONFIG_MAP: (&str, &str, &str) =
    (ConfigMap::RESOURCE, "kube-system", "kube-scheduler");
const FILE: &str = "config.yaml";
const API_VERSION: &str = "kubescheduler.config.k8s.io/v1";
const KIND: &str = "KubeSchedulerConfiguration";
const INT32_MAX: i64 = i32::MAX as i64;

/// The fields that a configuration may have. Only `profiles` has an effect. The other settings tune
/// a separate process.
const FIELDS: &str = "apiVersion kind profiles extenders parallelism percentageOfNodesToScore \
    leaderElection clientConnection podInitialBackoffSeconds podMaxBackoffSeconds enableProfiling \
    enableContentionProfiling delayCacheUntilActive";
/// The extension points, in the order in which they are read. `multiPoint` comes first, because the
/// other points override it.
const EXTENSION_POINTS: &str = "multiPoint filter postFilter score preEnqueue queueSort preFilter \
    preScore reserve permit preBind bind postBind";
/// Plug-ins of Kubernetes that a profile may name, but cannot change.
const FIXED_PLUGINS: &str = "SchedulingGates PrioritySort NodeName DefaultBinder GangScheduling \
    DynamicResources NodeDeclaredFeatures";

pub(crate) fn is_config_map(key: &Key) -> bool {
    (&*key.resource, &*key.namespace, &*key.name) == CONFIG_MAP
}

type Profiles = BTreeMap<Arc<str>, Arc<Profile>>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Configuration {
    pub(crate) source: Option<Arc<Object>>,
    /// The profiles by scheduler name.
    pub(crate) profiles: Profiles,
    /// Why the ConfigMap is ignored.
    pub(crate) error: Option<String>,
}

impl Default for Configuration {
    fn default() -> Self {
        Self {
            source: None,
            profiles: [(DEFAULT_SCHEDULER.into(), Arc::default())].into(),
            error: None,
        }
    }
}

impl Configuration {
    /// Reads the profiles from the ConfigMap. A missing or invalid ConfigMap gives the default
    /// profile.
    pub(crate) fn read(source: Option<&Arc<Object>>) -> Self {
        let mut configuration = Self { source: source.cloned(), ..Self::default() };
        match source.map(|source| profiles(ConfigMap::new(&source.value()))) {
            Some(Ok(profiles)) if !profiles.is_empty() => configuration.profiles = profiles,
            Some(Err(error)) => configuration.error = Some(error),
            _ => {}
        }
        configuration
    }
}

/// Parses the configuration. One error makes all of it invalid, and becomes the text of an Event.
fn profiles(config_map: ConfigMap<'_>) -> Result<Profiles, String> {
    let file = config_map.data().get(FILE).ok_or(format!("the key {FILE} is missing"))?;
    let file =
        api::codec::yaml::parse_file(file).map_err(|error| format!("{FILE}: {error}"))?.value;
    if file["apiVersion"] != API_VERSION || file["kind"] != KIND {
        return Err(format!("{FILE} must have the apiVersion {API_VERSION} and the kind {KIND}"));
    }
    only_fields(&file, FIELDS)?;
    if !items(&file, "extenders")?.is_empty() {
        return Err("extenders are not supported; run a second scheduler instead".into());
    }
    let mut profiles = Profiles::new();
    for entry in items(&file, "profiles")? {
        let name = entry["schedulerName"].as_str().unwrap_or(DEFAULT_SCHEDULER);
        let profile = profile(entry).map_err(|error| format!("profile {name}: {error}"))?;
        if profiles.insert(name.into(), Arc::new(profile)).is_some() {
            return Err(format!("two profiles have the schedulerName {name}"));
        }
    }
    Ok(profiles)
}

/// Builds the profile that one item of `profiles` describes, as changes to the default profile.
/// Unknown fields and plug-ins are errors, so that a misspelled setting is not silently ignored.
fn profile(entry: &Value) -> Result<Profile, String> {
    only_fields(entry, "schedulerName plugins pluginConfig percentageOfNodesToScore")?;
    only_fields(&entry["plugins"], EXTENSION_POINTS)?;
    let mut profile = Profile::default();

    // Later settings override earlier ones. So `multiPoint` is read before the single points, and
    // `disabled` before `enabled`: a profile can disable `*` and then enable a few plug-ins.
    for point in EXTENSION_POINTS.split(' ') {
        let set = &entry["plugins"][point];
        only_fields(set, "enabled disabled")?;
        for disabled in items(set, "disabled")? {
            if disabled["name"] == "*" {
                for (plugin, _) in PLUGINS {
                    set_weight(&mut profile, point, plugin, 0);
                }
            } else if let Some(plugin) = plugin(disabled)? {
                set_weight(&mut profile, point, plugin, 0);
            }
        }
        for enabled in items(set, "enabled")? {
            only_fields(enabled, "name weight")?;
            if let Some(plugin) = plugin(enabled)? {
                if !extends(plugin, point) {
                    return Err(format!(
                        "the plugin {} cannot be enabled at {point}",
                        plugin.name()
                    ));
                }
                // The weight 0 would disable the plug-in, so it counts as 1.
                let weight = number(enabled, "weight", 0..=INT32_MAX, 1)?.max(1);
                set_weight(&mut profile, point, plugin, weight);
            }
        }
    }

    // Read the plug-ins' arguments. Here and above, `plugin` returns `None` for a plug-in of
    // Kubernetes that a profile may name but cannot change.
    for config in items(entry, "pluginConfig")? {
        only_fields(config, "name args")?;
        if let Some(plugin) = plugin(config)? {
            set_arguments(&mut profile, plugin, &config["args"])
                .map_err(|error| format!("{}: {error}", plugin.name()))?;
        }
    }
    Ok(profile)
}

/// Returns the plug-in that `entry` names. Returns `None` for one of `FIXED_PLUGINS`.
fn plugin(entry: &Value) -> Result<Option<Plugin>, String> {
    let name = text(entry, "/name");
    let known = PLUGINS.iter().map(|(plugin, _)| *plugin).find(|plugin| plugin.name() == name);
    if known.is_none() && !FIXED_PLUGINS.split(' ').any(|fixed| fixed == name) {
        return Err(format!("the plugin {name:?} does not exist"));
    }
    Ok(known)
}

/// Whether the plug-in exists at this extension point. The points that have no effect accept every
/// plug-in.
fn extends(plugin: Plugin, point: &str) -> bool {
    use Plugin::{
        DefaultPreemption, ImageLocality, NodeResourcesBalancedAllocation, VolumeBinding,
    };
    match point {
        "filter" => {
            !matches!(plugin, NodeResourcesBalancedAllocation | ImageLocality | DefaultPreemption)
        }
        "postFilter" => plugin == DefaultPreemption,
        "score" => plugin == VolumeBinding || PLUGINS[plugin as usize].1 > 0,
        _ => true,
    }
}

/// Enables a plug-in's filter, its score or both, depending on `point`. The weight 0 disables the
/// plug-in at this extension point.
fn set_weight(profile: &mut Profile, point: &str, plugin: Plugin, weight: i64) {
    let filter_point = if plugin == Plugin::DefaultPreemption { "postFilter" } else { "filter" };
    if point == "multiPoint" || point == filter_point {
        profile.filters[plugin as usize] = weight > 0;
    }
    if point == "multiPoint" || point == "score" {
        profile.weights[plugin as usize] = weight;
    }
}

/// Copies the `args` of one plug-in's `pluginConfig` into the profile. Missing values get the
/// defaults of kube-scheduler. Fails for an invalid value or an unknown field.
fn set_arguments(profile: &mut Profile, plugin: Plugin, args: &Value) -> Result<(), String> {
    // Each arm reads its arguments and yields their names, so that one check at the end refuses all
    // other fields. The last two arguments of `number` are the allowed range and the default.
    let fields = match plugin {
        Plugin::NodeResourcesFit => {
            profile.strategy = strategy(&args["scoringStrategy"])?;
            set_resources(&mut profile.scored_resources, &args["scoringStrategy"])?;
            let ignored = items(args, "ignoredResources")?
                .iter()
                .chain(items(args, "ignoredResourceGroups")?);
            profile.ignored_resources = ignored.filter_map(Value::as_str).map(Into::into).collect();
            "scoringStrategy ignoredResources ignoredResourceGroups"
        }
        Plugin::NodeResourcesBalancedAllocation => {
            set_resources(&mut profile.balanced_resources, args)?;
            "resources"
        }
        Plugin::NodeAffinity => {
            let fields = "requiredDuringSchedulingIgnoredDuringExecution \
                preferredDuringSchedulingIgnoredDuringExecution";
            only_fields(&args["addedAffinity"], fields)?;
            profile.added_affinity = NodeAffinity::read(args["addedAffinity"].clone());
            "addedAffinity"
        }
        Plugin::PodTopologySpread => {
            set_default_constraints(profile, args)?;
            "defaultingType defaultConstraints"
        }
        Plugin::InterPodAffinity => {
            profile.hard_pod_affinity_weight = number(args, "hardPodAffinityWeight", 0..=100, 1)?;
            profile.ignores_existing_preferences =
                args["ignorePreferredTermsOfExistingPods"] == true;
            "hardPodAffinityWeight ignorePreferredTermsOfExistingPods"
        }
        Plugin::DefaultPreemption => {
            profile.candidates_percent =
                number(args, "minCandidateNodesPercentage", 0..=100, 10)? as usize;
            profile.candidates_min =
                number(args, "minCandidateNodesAbsolute", 0..=INT32_MAX, 100)? as usize;
            "minCandidateNodesPercentage minCandidateNodesAbsolute"
        }
        // This timeout has no effect here. It is accepted so that a file for kube-scheduler is
        // valid.
        Plugin::VolumeBinding => "bindTimeoutSeconds",
        _ => "",
    };
    only_fields(args, &format!("apiVersion kind {fields}"))
}

/// Reads a `scoringStrategy`. A shape's scores from 0 to 10 are scaled to the range from 0 to 100.
fn strategy(strategy: &Value) -> Result<ScoringStrategy, String> {
    only_fields(strategy, "type resources requestedToCapacityRatio")?;
    match text(strategy, "/type") {
        "" | "LeastAllocated" => Ok(ScoringStrategy::LeastAllocated),
        "MostAllocated" => Ok(ScoringStrategy::MostAllocated),
        "RequestedToCapacityRatio" => {
            let mut shape = Vec::new();
            for point in items(&strategy["requestedToCapacityRatio"], "shape")? {
                shape.push((
                    number(point, "utilization", 0..=100, 0)?,
                    10 * number(point, "score", 0..=10, 0)?,
                ));
            }
            if shape.is_empty() || !shape.is_sorted_by(|a, b| a.0 < b.0) {
                return Err("shape must have points of increasing utilization".into());
            }
            Ok(ScoringStrategy::RequestedToCapacityRatio(shape))
        }
        other => Err(format!(
            "the type {other:?} is not LeastAllocated, MostAllocated or RequestedToCapacityRatio"
        )),
    }
}

fn set_resources(resources: &mut Vec<(Resource, i64)>, parent: &Value) -> Result<(), String> {
    let read = |entry| {
        Ok((Resource::named(text(entry, "/name")), number(entry, "weight", 0..=100, 1)?.max(1)))
    };
    let listed = items(parent, "resources")?;
    if !listed.is_empty() {
        *resources = listed.iter().map(read).collect::<Result<_, String>>()?;
    }
    Ok(())
}

/// Replaces Kubernetes' default spread constraints, if `defaultingType` is `List`.
fn set_default_constraints(profile: &mut Profile, args: &Value) -> Result<(), String> {
    let constraints = items(args, "defaultConstraints")?;
    match text(args, "/defaultingType") {
        "" | "System" if constraints.is_empty() => return Ok(()),
        "List" => {}
        _ => return Err("defaultingType must be List, or System without defaultConstraints".into()),
    }
    for constraint in constraints {
        only_fields(
            constraint,
            "maxSkew topologyKey whenUnsatisfiable minDomains nodeAffinityPolicy nodeTaintsPolicy",
        )?;
        number(constraint, "maxSkew", 1..=INT32_MAX, 0)?;
        let constraint = TopologySpreadConstraint::new(constraint);
        let action = constraint.when_unsatisfiable();
        if constraint.topology_key().is_empty()
            || !matches!(action, "DoNotSchedule" | "ScheduleAnyway")
        {
            return Err(
                "a constraint needs a topologyKey, and whenUnsatisfiable DoNotSchedule or \
                 ScheduleAnyway"
                    .into(),
            );
        }
    }
    profile.default_constraints =
        constraints.iter().map(TopologySpreadConstraint::new).map(SpreadConstraint::read).collect();
    profile.system_defaults = false;
    Ok(())
}

/// Checks that `value` is absent, or an object whose fields are among the words of `known`.
fn only_fields(value: &Value, known: &str) -> Result<(), String> {
    if !value.is_null() && !value.is_object() {
        return Err(format!("expected an object with some of these fields: {known}"));
    }
    let mut fields = value.as_object().into_iter().flatten();
    let unknown = fields.find(|(field, _)| !known.split(' ').any(|name| name == *field));
    unknown.map_or(Ok(()), |(field, _)| Err(format!("unknown field {field:?}")))
}

fn items<'a>(parent: &'a Value, field: &str) -> Result<&'a [Value], String> {
    match &parent[field] {
        Value::Null => Ok(&[]),
        Value::Array(items) => Ok(items),
        _ => Err(format!("{field} must be a list")),
    }
}

/// Reads a whole number within `range`. A missing field counts as `default`, so a default outside
/// the range makes the field required.
fn number(
    parent: &Value,
    field: &str,
    range: RangeInclusive<i64>,
    default: i64,
) -> Result<i64, String> {
    let number = if parent[field].is_null() { Some(default) } else { parent[field].as_i64() };
    let error =
        || format!("{field} must be a whole number from {} to {}", range.start(), range.end());
    number.filter(|number| range.contains(number)).ok_or_else(error)
}
