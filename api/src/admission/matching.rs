//! Decides which requests a webhook, a policy or a binding applies to: rules, scope, selectors and
//! `matchPolicy` (Kubernetes: `webhook/predicates` and `policy/matching`).
use crate::admission::attributes::Attributes;
use crate::admission::request::Operation;
use crate::kind::Kind;
use crate::kinds::registry::KindRegistry;
use crate::selector::LabelSelector;
use crate::status::Status;
use crate::typed::admissionregistration_v1::{
    MatchResources, MutatingWebhook, NamedRuleWithOperations,
};
use crate::typed::core_v1::Namespace;
use crate::typed::{List, MatchPolicy};
use model::object::facet::{self, Facet};
use model::object::reader::ObjectReader;
use serde_json::Value;
use std::sync::Arc;

/// The part of a request that rules look at, apart from the object's name.
#[derive(Clone, Copy, Debug)]
pub struct Action<'a> {
    pub operation: Operation,
    /// For a subresource, this is the parent kind.
    pub kind: &'a Kind,
    pub subresource: &'a str,
}

impl Action<'_> {
    /// Whether no webhook or policy sees this action. Their own configurations are exempt, so that
    /// a broken one can always be deleted.
    #[must_use]
    pub fn is_exempt(&self) -> bool {
        &*self.kind.group == "admissionregistration.k8s.io" && !self.kind.custom()
    }

    /// Whether no policy sees this action. A policy that refused reviews would break the
    /// authentication and authorization of other servers.
    #[must_use]
    pub fn is_exempt_from_policies(&self) -> bool {
        let is_review =
            matches!(&*self.kind.group, "authentication.k8s.io" | "authorization.k8s.io");
        self.is_exempt() || (is_review && !self.kind.custom())
    }
}

/// Everything that rules and selectors look at.
#[derive(Clone, Copy, Debug)]
pub struct Target<'a> {
    pub action: Action<'a>,
    /// Empty if the kind is cluster-scoped.
    pub namespace: &'a str,
    pub name: &'a str,
    pub labels: Labels<'a>,
    pub old_labels: Labels<'a>,
}

impl<'a> Target<'a> {
    #[must_use]
    pub fn of(request: &'a Attributes) -> Self {
        let operation = request.operation;
        let kind = &*request.request_kind;
        Self {
            action: Action { operation, kind, subresource: &request.subresource },
            namespace: &request.namespace,
            name: &request.name,
            labels: Labels::Object(&request.object),
            old_labels: Labels::Object(&request.old_object),
        }
    }
}

/// Where the labels of the new or the old object are.
#[derive(Clone, Copy, Debug)]
pub enum Labels<'a> {
    /// There is no such object.
    None,
    /// A decoded object. A value without `metadata`, such as null or the options of an exec,
    /// matches only an empty selector.
    Object(&'a Value),
    Facet(&'a Facet),
}

impl Labels<'_> {
    fn satisfy(self, selector: &LabelSelector) -> bool {
        match self {
            Self::None => false,
            Self::Facet(facet) => selector.matches(facet),
            Self::Object(object) => object.get("metadata").is_some_and(|metadata| {
                let labels = facet::labels(&metadata["labels"]);
                selector.matches(&Facet { labels, ..Facet::default() })
            }),
        }
    }
}

/// The rules and selectors of one webhook, policy or binding.
#[derive(Clone, Debug)]
pub struct Matcher {
    /// `None` matches all requests.
    rules: Option<Vec<AdmissionRule>>,
    excluded: Vec<AdmissionRule>,
    policy: MatchPolicy,
    namespaces: LabelSelector,
    objects: LabelSelector,
}

impl Matcher {
    /// Reads the `matchConstraints` of a policy or the `matchResources` of a binding. Without
    /// rules, they match all resources.
    #[must_use]
    pub fn of_resources(resources: MatchResources<'_>) -> Self {
        let rules = resources.resource_rules();
        Self {
            rules: (!rules.is_empty()).then(|| rules.iter().map(AdmissionRule::new).collect()),
            excluded: resources.exclude_resource_rules().iter().map(AdmissionRule::new).collect(),
            policy: resources.match_policy(),
            namespaces: selector(resources.namespace_selector().json()),
            objects: selector(resources.object_selector().json()),
        }
    }

    /// Reads a webhook. Without rules, it matches nothing.
    #[must_use]
    pub fn of_webhook(webhook: MutatingWebhook<'_>) -> Self {
        let rules = webhook.rules().as_slice().iter().map(NamedRuleWithOperations::new);
        Self {
            rules: Some(rules.map(AdmissionRule::new).collect()),
            ..Self::of_resources(MatchResources::new(webhook.json()))
        }
    }

    /// Returns the version of the request's kind that a rule names, or `None` if the request does
    /// not match.
    ///
    /// # Errors
    /// 404 if everything else matches, and the namespace selector needs a missing namespace.
    pub fn matches(
        &self,
        request: &Attributes,
        cluster: &dyn ObjectReader,
        kinds: &KindRegistry,
    ) -> Result<Option<Arc<Kind>>, Status> {
        let target = Target::of(request);
        if !self.could_match_action(target.action) {
            return Ok(None);
        }

        let find = |rules| self.matching_version(rules, request, kinds);
        let kind = self.rules.as_deref().map_or(Some(&request.request_kind), find);
        if kind.is_none() || find(&self.excluded).is_some() || !self.selects_object(&target) {
            return Ok(None);
        }

        match self.selects_namespace(&target, cluster) {
            Some(true) => Ok(kind.cloned()),
            Some(false) => Ok(None),
            None => Err(Status::not_found("", Namespace::RESOURCE, namespace_of(&target))),
        }
    }

    /// Like `matches`, but may return true for a request that does not match.
    #[must_use]
    pub fn could_match(&self, target: &Target<'_>, cluster: &dyn ObjectReader) -> bool {
        let excludes = |rule: &AdmissionRule| rule.matches(target.action, target.name);
        self.could_match_action(target.action)
            && !self.excluded.iter().any(excludes)
            && self.selects_object(target)
            && self.selects_namespace(target, cluster) != Some(false)
    }

    /// Whether a rule covers the action in some version, for some name. It allocates nothing.
    #[must_use]
    pub fn could_match_action(&self, action: Action<'_>) -> bool {
        let kind = action.kind;
        let covers = |rule: &AdmissionRule| {
            if !rule.matches_resource(action) {
                return false;
            }
            if self.policy == MatchPolicy::Exact {
                return rule.matches_version(kind);
            }
            // Only a built-in kind can be served in a second group.
            let mut built_in = crate::kinds::builtin().iter();
            lists(&rule.groups, &kind.group)
                || built_in
                    .any(|other| other.resource == kind.resource && rule.matches_version(other))
        };
        !action.is_exempt() && self.rules.as_ref().is_none_or(|rules| rules.iter().any(covers))
    }

    /// The version in the URL has precedence over equivalent ones.
    fn matching_version<'a>(
        &self,
        rules: &[AdmissionRule],
        request: &'a Attributes,
        kinds: &'a KindRegistry,
    ) -> Option<&'a Arc<Kind>> {
        let action = Target::of(request).action;
        if rules.iter().any(|rule| rule.matches(action, &request.name)) {
            return Some(&request.request_kind);
        }
        if self.policy == MatchPolicy::Exact {
            return None;
        }

        let is_equivalent = |kind: &Kind| {
            kind.resource == action.kind.resource
                && (action.subresource.is_empty() || kind.subresource(action.subresource).is_some())
        };
        rules.iter().find_map(|rule| {
            kinds.iter().find(|kind| {
                is_equivalent(kind) && rule.matches(Action { kind, ..action }, &request.name)
            })
        })
    }

    fn selects_object(&self, target: &Target<'_>) -> bool {
        self.objects.is_empty()
            || target.labels.satisfy(&self.objects)
            || target.old_labels.satisfy(&self.objects)
    }

    /// Returns `None` if the namespace is needed and does not exist.
    fn selects_namespace(&self, target: &Target<'_>, cluster: &dyn ObjectReader) -> Option<bool> {
        let action = target.action;
        let is_namespace = &*action.kind.resource == Namespace::RESOURCE;
        if self.namespaces.is_empty() || !(action.kind.namespaced || is_namespace) {
            return Some(true);
        }
        if is_namespace && action.subresource.is_empty() && action.operation != Operation::Delete {
            return Some(target.labels.satisfy(&self.namespaces));
        }

        let namespace = cluster.get(Namespace::RESOURCE, "", namespace_of(target))?;
        Some(self.namespaces.matches(&namespace.facet))
    }
}

#[derive(Clone, Debug)]
struct AdmissionRule {
    operations: Vec<Box<str>>,
    groups: Vec<Box<str>>,
    versions: Vec<Box<str>>,
    /// Each resource with its subresource.
    resources: Vec<(Box<str>, Box<str>)>,
    /// Whether the scope is `Namespaced` or `Cluster`; `None` for both.
    namespaced: Option<bool>,
    /// Empty for all names.
    names: Vec<Box<str>>,
}

impl AdmissionRule {
    fn new(rule: NamedRuleWithOperations<'_>) -> Self {
        let owned = |list: List<'_, &str>| {
            list.as_slice().iter().filter_map(Value::as_str).map(Box::from).collect()
        };
        let split = |both: &str| {
            let (resource, subresource) = both.split_once('/').unwrap_or((both, ""));
            (resource.into(), subresource.into())
        };
        Self {
            operations: owned(rule.operations()),
            groups: owned(rule.api_groups()),
            versions: owned(rule.api_versions()),
            resources: rule.resources().iter().map(split).collect(),
            namespaced: match rule.scope() {
                "Namespaced" => Some(true),
                "Cluster" => Some(false),
                _ => None,
            },
            names: owned(rule.resource_names()),
        }
    }

    fn matches(&self, action: Action<'_>, name: &str) -> bool {
        self.matches_resource(action)
            && self.matches_version(action.kind)
            && (self.names.is_empty() || self.names.iter().any(|listed| &**listed == name))
    }

    fn matches_resource(&self, action: Action<'_>) -> bool {
        let covers = |(resource, subresource): &(Box<str>, Box<str>)| {
            is(resource, &action.kind.plural) && is(subresource, action.subresource)
        };
        self.resources.iter().any(covers)
            && lists(&self.operations, action.operation.as_str())
            && self.namespaced.is_none_or(|namespaced| namespaced == action.kind.namespaced)
    }

    fn matches_version(&self, kind: &Kind) -> bool {
        lists(&self.groups, &kind.group) && lists(&self.versions, &kind.version)
    }
}

fn is(pattern: &str, wanted: &str) -> bool {
    pattern == "*" || pattern == wanted
}

fn lists(patterns: &[Box<str>], wanted: &str) -> bool {
    patterns.iter().any(|pattern| is(pattern, wanted))
}

/// A namespace is selected by its own labels.
fn namespace_of<'a>(target: &Target<'a>) -> &'a str {
    if target.action.kind.namespaced { target.namespace } else { target.name }
}

/// A missing selector selects everything. So does an invalid one, which validation refuses: it must
/// not switch a check off.
fn selector(json: &Value) -> LabelSelector {
    LabelSelector::of(json).ok().filter(LabelSelector::has_requirements).unwrap_or_default()
}

#[cfg(test)]
mod tests;
