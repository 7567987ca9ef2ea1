//! All admission webhooks and admission policies of a cluster, in the order in which they run.
use crate::admission::attributes::Attributes;
use crate::admission::matching::{Action, Matcher, Target};
use crate::admission::policy::{AdmissionPolicy, MatchedPolicy, PolicyBinding};
use crate::admission::webhook::Webhook;
use crate::kinds::registry::KindRegistry;
use crate::status::Status;
use crate::typed::admissionregistration_v1::{
    MutatingAdmissionPolicy, MutatingAdmissionPolicyBinding, MutatingWebhookConfiguration,
    ValidatingAdmissionPolicy, ValidatingAdmissionPolicyBinding, ValidatingWebhookConfiguration,
};
use model::object::Object;
use model::object::reader::ObjectReader;
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The resources that configure admission webhooks.
pub const WEBHOOK_RESOURCES: [&str; 2] =
    [MutatingWebhookConfiguration::RESOURCE, ValidatingWebhookConfiguration::RESOURCE];

/// The resources that a `Configuration` is read from. It is current until one of them changes.
pub const RESOURCES: [&str; 6] = [
    MutatingAdmissionPolicy::RESOURCE,
    MutatingAdmissionPolicyBinding::RESOURCE,
    MutatingWebhookConfiguration::RESOURCE,
    ValidatingAdmissionPolicy::RESOURCE,
    ValidatingAdmissionPolicyBinding::RESOURCE,
    ValidatingWebhookConfiguration::RESOURCE,
];

/// Reading it compiles no expression. Each is compiled when it is first evaluated.
#[derive(Debug, Default)]
pub struct Configuration {
    pub mutating: Pass,
    pub validating: Pass,
}

/// The policies and webhooks of the mutating or the validating pass.
#[derive(Debug, Default)]
pub struct Pass {
    /// The policies that have a binding, ordered by name.
    pub policies: Vec<BoundPolicy>,
    /// Ordered by the name of the configuration, then as the configuration lists them.
    pub webhooks: Vec<Arc<Webhook>>,
    parsed_policies: Parsed<Arc<AdmissionPolicy>>,
    parsed_bindings: Parsed<Arc<PolicyBinding>>,
    parsed_webhooks: Parsed<Vec<Arc<Webhook>>>,
}

#[derive(Debug)]
pub struct BoundPolicy {
    pub policy: Arc<AdmissionPolicy>,
    /// Ordered by name, and not empty.
    pub bindings: Vec<Arc<PolicyBinding>>,
}

/// By name: the hash of an object, and its parsed form.
type Parsed<T> = BTreeMap<Box<str>, (u128, T)>;

impl Configuration {
    #[must_use]
    pub fn read(cluster: &dyn ObjectReader) -> Self {
        Self::default().updated(cluster)
    }

    /// Like `read`, but keeps the parsed and compiled form of each object that has not changed.
    #[must_use]
    pub fn updated(&self, cluster: &dyn ObjectReader) -> Self {
        let [mutating, validating] = RESOURCES.as_chunks().0 else {
            unreachable!("each pass has three resources")
        };
        Self {
            mutating: self.mutating.updated(cluster, *mutating),
            validating: self.validating.updated(cluster, *validating),
        }
    }

    /// Whether there is no webhook and no bound policy.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.mutating.is_empty() && self.validating.is_empty()
    }

    /// Whether a webhook or a bound policy may apply. False is certain; true is not, because match
    /// conditions are ignored, and so are the names in rules and equivalent versions.
    #[must_use]
    pub fn could_apply(&self, target: &Target<'_>, cluster: &dyn ObjectReader) -> bool {
        self.mutating.could_apply(target, cluster) || self.validating.could_apply(target, cluster)
    }

    /// Like `could_apply`, for any object in any namespace.
    #[must_use]
    pub fn could_apply_to_action(&self, action: Action<'_>) -> bool {
        self.mutating.could_apply_to_action(action) || self.validating.could_apply_to_action(action)
    }
}

impl Pass {
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.policies.is_empty() && self.webhooks.is_empty()
    }

    /// See `Configuration::could_apply`.
    #[must_use]
    pub fn could_apply(&self, target: &Target<'_>, cluster: &dyn ObjectReader) -> bool {
        self.any(target.action, &|matcher| matcher.could_match(target, cluster))
    }

    /// Like `could_apply`, for any object in any namespace. It allocates nothing.
    #[must_use]
    pub fn could_apply_to_action(&self, action: Action<'_>) -> bool {
        self.any(action, &|matcher| matcher.could_match_action(action))
    }

    /// The policies whose rules and selectors match the request, as do those of a binding.
    ///
    /// # Errors
    /// 404 if a policy that does not ignore failures needs the labels of a missing namespace.
    pub fn matching_policies(
        &self,
        request: &Attributes,
        cluster: &dyn ObjectReader,
        kinds: &KindRegistry,
    ) -> Result<Vec<MatchedPolicy>, Status> {
        let mut all = Vec::new();
        if Target::of(request).action.is_exempt_from_policies() {
            return Ok(all);
        }

        for BoundPolicy { policy, bindings } in &self.policies {
            let version = |matcher: &Matcher| match matcher.matches(request, cluster, kinds) {
                Err(_) if policy.ignores_failures() => Ok(None),
                other => other,
            };
            let Some(kind) = version(&policy.matcher)? else { continue };
            let mut matched = MatchedPolicy { policy: policy.clone(), kind, bindings: Vec::new() };
            for binding in bindings {
                if version(&binding.matcher)?.is_some() {
                    matched.bindings.push(binding.clone());
                }
            }
            if !matched.bindings.is_empty() {
                all.push(matched);
            }
        }
        Ok(all)
    }

    fn any(&self, action: Action<'_>, matches: &dyn Fn(&Matcher) -> bool) -> bool {
        let applies = |bound: &BoundPolicy| {
            !action.is_exempt_from_policies()
                && matches(&bound.policy.matcher)
                && bound.bindings.iter().any(|binding| matches(&binding.matcher))
        };
        self.webhooks.iter().any(|webhook| matches(&webhook.matcher))
            || self.policies.iter().any(applies)
    }

    fn updated(&self, cluster: &dyn ObjectReader, resources: [&str; 3]) -> Self {
        let [policies, bindings, mut webhooks] =
            resources.map(|resource| cluster.list(resource, None));
        // A fork skips its webhooks, whatever their failure policy is.
        if cluster.get(model::cluster::RESOURCE, "", model::cluster::FORK).is_some() {
            webhooks.clear();
        }

        let parsed_policies = parse(&policies, &self.parsed_policies, |policy| {
            Arc::new(AdmissionPolicy::new(policy))
        });
        let parsed_bindings = parse(&bindings, &self.parsed_bindings, |binding| {
            Arc::new(PolicyBinding::new(binding))
        });
        let parsed_webhooks = parse(&webhooks, &self.parsed_webhooks, |configuration| {
            Webhook::all_of(configuration).into_iter().map(Arc::new).collect()
        });

        let mut by_policy: BTreeMap<&str, Vec<Arc<PolicyBinding>>> = BTreeMap::new();
        for (_, binding) in parsed_bindings.values() {
            by_policy.entry(binding.spec().policy_name()).or_default().push(binding.clone());
        }
        let bound = by_policy.into_iter().filter_map(|(name, bindings)| {
            Some(BoundPolicy { policy: parsed_policies.get(name)?.1.clone(), bindings })
        });
        let policies = bound.collect();

        let webhooks = parsed_webhooks.values().flat_map(|(_, list)| list).cloned().collect();
        Self { policies, webhooks, parsed_policies, parsed_bindings, parsed_webhooks }
    }
}

fn parse<T: Clone>(objects: &[Arc<Object>], known: &Parsed<T>, new: fn(&Value) -> T) -> Parsed<T> {
    let entry = |object: &Arc<Object>| {
        let parsed = match known.get(&*object.key.name) {
            Some((hash, parsed)) if *hash == object.hash => parsed.clone(),
            _ => new(&object.value()),
        };
        (Box::from(&*object.key.name), (object.hash, parsed))
    };
    objects.iter().map(entry).collect()
}
