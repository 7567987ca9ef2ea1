//! An equivalence class: everything that filters and scores know about a pending pod, apart from
//! its claims.
//!
//! A class contains the counters that the pod's labels make relevant, but not the labels. So the
//! pods of a StatefulSet or an indexed Job share a class.
use crate::cluster::Cluster;
use crate::cluster::node::Presence;
use crate::id::Id;
use crate::pod::resources::Resource;
use crate::pod::template::Template;
use crate::pod::terms::{
    AffinityTerm, PodSelector, SpreadConstraint, TermKind, TopologyKey, label_selector,
};
use crate::pod::{PodInfo, is_index_label};
use crate::profile::{Plugin, Profile};
use crate::topology::{Counted, NodeRules, Query};
use api::selector::LabelSelector;
use api::typed::apps_v1::{ReplicaSet, StatefulSet};
use api::typed::core_v1::ReplicationController;
use model::object::Object;
use std::collections::BTreeMap;
use std::sync::Arc;
use store::view::View;

/// The pods that no filter and no score can distinguish.
#[derive(Debug)]
pub(crate) struct Class {
    /// Identifies the class under one configuration.
    pub(crate) id: Id,
    pub(crate) profile: Arc<Profile>,
    pub(crate) template: Arc<Template>,
    pub(crate) rules: Arc<NodeRules>,
    /// The only possible nodes, sorted, if the node affinity names them.
    pub(crate) named_nodes: Option<Vec<Id>>,
    /// The requests that the filter checks.
    pub(crate) requests: Vec<(Resource, i128)>,
    /// The counts of other pods that the plug-ins need, each with its use.
    pub(crate) queries: Vec<(Purpose, Arc<Query>)>,
    /// A node that lacks the key of a `ScheduleAnyway` constraint scores 0.
    pub(crate) spread_needs_all_keys: bool,
}

/// How the plug-ins use a counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    RequiredSpread {
        max_skew: i64,
        min_domains: u64,
        matches_self: bool,
    },
    PreferredSpread {
        max_skew: i64,
    },
    /// Counts the bound pods that match all required affinity terms.
    Affinity {
        matches_self: bool,
    },
    /// Counts the assumed pods that match all required affinity terms.
    AssumedAffinity,
    AntiAffinity,
    /// Counts the pods whose required anti-affinity matches this class.
    ExistingAntiAffinity,
    Preference {
        weight: i64,
    },
}

impl Purpose {
    pub(crate) fn is_filter(self) -> bool {
        !matches!(self, Self::PreferredSpread { .. } | Self::Preference { .. })
    }

    fn matches_self(self) -> bool {
        matches!(
            self,
            Self::RequiredSpread { matches_self: true, .. } | Self::Affinity { matches_self: true }
        )
    }
}

impl Class {
    /// Returns the class of a pending pod. It depends on the cluster too, because the affinity
    /// terms of other pods may match this pod.
    pub(crate) fn of(
        pod: &PodInfo,
        profile: &Arc<Profile>,
        cluster: &Cluster,
        view: &View,
    ) -> Self {
        let rules = Arc::new(NodeRules::of(pod));
        let mut class = Self {
            id: rules.id,
            profile: profile.clone(),
            template: pod.template.clone(),
            named_nodes: if profile.runs(Plugin::NodeAffinity) {
                rules.affinity.named_nodes()
            } else {
                None
            },
            rules,
            requests: pod
                .template
                .requests
                .non_zero()
                .filter(|(resource, _)| !profile.ignores(resource))
                .collect(),
            queries: Vec::new(),
            spread_needs_all_keys: !pod.template.spread.is_empty() || !profile.system_defaults,
        };
        class.add_spread(pod, cluster, view);
        class.add_own_terms(pod, cluster);
        class.add_existing_terms(pod, cluster);
        class
    }

    /// Returns the number of nodes that the plain search looks at.
    pub(crate) fn node_count(&self, cluster: &Cluster) -> usize {
        self.named_nodes.as_ref().map_or(cluster.summary.node_count, Vec::len)
    }

    /// Whether the filters treat all pods in the lane of `pod` alike. They do unless a selector
    /// reads an index label.
    pub(crate) fn represents_lane(&self, pod: &PodInfo, cluster: &Cluster) -> bool {
        if !pod.object.facet.labels.iter().any(|(key, _)| is_index_label(key)) {
            return true;
        }
        let terms =
            cluster.summary.terms.values().map(|(term, _)| term).chain(&self.template.terms);
        let selectors = terms
            .map(|term| &term.selector)
            .chain(self.template.spread.iter().map(|(_, selector)| selector));
        let mut requirements = selectors.flat_map(|selector| selector.labels.requirements());
        !requirements.any(|requirement| is_index_label(&requirement.key))
            // Default constraints use the selectors of Services.
            && !self.profile.default_constraints.iter().any(|constraint| constraint.required)
    }

    /// Whether spreading or pod affinity can refuse a node for this class.
    pub(crate) fn filters_by_topology(&self) -> bool {
        self.queries.iter().any(|(purpose, _)| purpose.is_filter())
    }

    /// Adds a query, and makes it a part of the class's id, unless no plug-in would use its result.
    fn add(&mut self, plugin: Plugin, purpose: Purpose, key: TopologyKey, counted: Counted) {
        // Scores cannot matter to a pod that has only one possible node.
        let scored = self.profile.weight(plugin) > 0
            && self.named_nodes.as_ref().is_none_or(|nodes| nodes.len() > 1);
        let needed = if purpose.is_filter() { self.profile.runs(plugin) } else { scored };
        if needed {
            let query = Query::new(key, counted);
            // The template and the query determine the rest of the purpose.
            self.id =
                Id::of([&self.id.bytes()[..], &query.id.bytes(), &[purpose.matches_self().into()]]);
            self.queries.push((purpose, Arc::new(query)));
        }
    }

    /// Adds a query for each spread constraint. A pod without constraints gets those of the
    /// profile, for the pods that share its Services and its controller.
    fn add_spread(&mut self, pod: &PodInfo, cluster: &Cluster, view: &View) {
        let mut constraints = pod.template.spread.clone();
        if constraints.is_empty()
            && let Some(selector) = default_selector(&pod.object, cluster, view)
        {
            constraints.extend(
                self.profile
                    .default_constraints
                    .iter()
                    .map(|constraint| (*constraint, selector.clone())),
            );
        }
        for (constraint, selector) in constraints.iter().cloned() {
            let SpreadConstraint { required, max_skew, min_domains, key, .. } = constraint;
            let needs_keys = required || self.spread_needs_all_keys;
            let peers =
                constraints.iter().filter(|(other, _)| needs_keys && other.required == required);
            let keys = peers.map(|(other, _)| other.key.id).collect();
            let purpose = if required {
                Purpose::RequiredSpread {
                    max_skew,
                    min_domains,
                    matches_self: selector.labels.matches(&pod.object.facet),
                }
            } else {
                Purpose::PreferredSpread { max_skew }
            };
            let counted = Counted::Spread { selector, constraint, keys, rules: self.rules.clone() };
            self.add(Plugin::PodTopologySpread, purpose, key, counted);
        }
    }

    /// Adds the queries for the pod's own affinity and anti-affinity. Required affinity counts
    /// bound and assumed pods apart, because the bind of an assumed pod can still fail.
    fn add_own_terms(&mut self, pod: &PodInfo, cluster: &Cluster) {
        let required =
            pod.template.terms.iter().filter(|term| term.kind == TermKind::RequiredAffinity);
        let all: Vec<_> = required.map(|term| term.selector.clone()).collect();
        let matches_self =
            all.iter().all(|selector| selector.matches(&pod.object, &cluster.summary.namespaces));
        for term in &pod.template.terms {
            let mut add =
                |purpose, counted| self.add(Plugin::InterPodAffinity, purpose, term.key, counted);
            let matching = Counted::Matching(vec![term.selector.clone()], None);
            match term.kind {
                TermKind::RequiredAffinity => {
                    add(
                        Purpose::Affinity { matches_self },
                        Counted::Matching(all.clone(), Some(Presence::Bound)),
                    );
                    add(
                        Purpose::AssumedAffinity,
                        Counted::Matching(all.clone(), Some(Presence::Assumed)),
                    );
                }
                TermKind::RequiredAntiAffinity => add(Purpose::AntiAffinity, matching),
                TermKind::Preferred(weight) => add(Purpose::Preference { weight }, matching),
            }
        }
    }

    /// Adds the terms of other pods that match this pod.
    fn add_existing_terms(&mut self, pod: &PodInfo, cluster: &Cluster) {
        // The pod's own terms are included, so that the class stays the same after its first pod is
        // placed.
        let terms = cluster.summary.terms.values().map(|(term, _)| term).chain(&pod.template.terms);
        let terms =
            terms.filter(|term| term.selector.matches(&pod.object, &cluster.summary.namespaces));
        let terms: BTreeMap<Id, &AffinityTerm> = terms.map(|term| (term.id, term)).collect();
        let prefers =
            pod.template.terms.iter().any(|term| matches!(term.kind, TermKind::Preferred(_)));
        for term in terms.into_values() {
            let purpose = match term.kind {
                TermKind::RequiredAntiAffinity => Purpose::ExistingAntiAffinity,
                _ if self.profile.ignores_existing_preferences && !prefers => continue,
                TermKind::RequiredAffinity => {
                    Purpose::Preference { weight: self.profile.hard_pod_affinity_weight }
                }
                TermKind::Preferred(weight) => Purpose::Preference { weight },
            };
            self.add(Plugin::InterPodAffinity, purpose, term.key, Counted::Holding(term.id));
        }
    }
}

/// Selects the pods that belong to all Services of `pod` and to its controller.
fn default_selector(pod: &Object, cluster: &Cluster, view: &View) -> Option<Arc<PodSelector>> {
    let services =
        cluster.summary.services.get(&pod.key.namespace).into_iter().flat_map(BTreeMap::values);
    let owner = owner_selector(pod, view);
    let selectors = services.filter(|selector| selector.matches(&pod.facet)).chain(&owner);
    let labels =
        LabelSelector::default().and(selectors.flat_map(LabelSelector::requirements).cloned());
    (!labels.is_empty()).then(|| PodSelector::in_namespace(labels, &pod.key.namespace))
}

fn owner_selector(pod: &Object, view: &View) -> Option<LabelSelector> {
    let owner = pod.facet.controller()?;
    let get = |resource| view.get(resource, &pod.key.namespace, &owner.name);
    match &*owner.kind {
        ReplicaSet::KIND => {
            let selector = ReplicaSet::FIELD.spec().selector().decode(get(ReplicaSet::RESOURCE)?);
            Some(label_selector(&selector))
        }
        StatefulSet::KIND => {
            let selector = StatefulSet::FIELD.spec().selector().decode(get(StatefulSet::RESOURCE)?);
            Some(label_selector(&selector))
        }
        ReplicationController::KIND => {
            let owner = get(ReplicationController::RESOURCE)?;
            Some(LabelSelector::of_map(
                &ReplicationController::FIELD.spec().selector().decode(owner),
            ))
        }
        _ => None,
    }
}
