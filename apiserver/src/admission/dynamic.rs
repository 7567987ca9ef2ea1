//! Dynamic admission: runs the policies and webhooks that match one request (Kubernetes' mutating
//! and validating `dispatcher.go`).
//!
//! Policies run before webhooks in both passes. Mutating ones run one at a time, because each must
//! see the result of the one before it. Validating webhooks change nothing, so they run in
//! parallel. Each sees the object in the version that its rule names, and a changed object is
//! converted back before the next one sees it.
mod policies;

use super::patch;
use crate::audit::PATCH_ANNOTATION_PREFIX;
use crate::extension::admission::cache::Loaded;
use crate::extension::admission::review::JSON_PATCH;
use crate::extension::admission::webhook::{CallContext, Verdict, WebhookCaller, internal_error};
use crate::resource::{ResourceRequest, conversion};
use api::admission::attributes::Attributes;
use api::admission::policy::mutating::Invocations;
use api::admission::request::Operation;
use api::admission::webhook::Webhook;
use api::kind::{Kind, Schema};
use api::kinds;
use api::kinds::registry::KindRegistry;
use api::status::Status;
use api::typed::ReinvocationPolicy;
use serde_json::{Value, json};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use store::view::View;

const MUTATION: &str = "mutation.webhook.admission.k8s.io/";
const VALIDATING: &str = "validating.webhook.admission.k8s.io/";

/// Runs the policies and webhooks of one view for one request.
pub(super) struct DynamicAdmission<'a> {
    request: &'a ResourceRequest,
    view: &'a View,
    loaded: &'a Loaded,
    kinds: Arc<KindRegistry>,
}

/// The state of the mutating pass, which has one or two rounds.
#[derive(Default)]
pub(super) struct Mutations {
    /// The number of the round: 0, or 1 for the reinvocation.
    pub round: usize,
    /// The names of the policies and webhooks that changed the object, each once.
    pub changed_by: Vec<String>,
    /// The indices of the called webhooks that have `reinvocationPolicy: IfNeeded`.
    reinvocable: Vec<usize>,
    /// The indices of the reinvocable webhooks after whose call the object has changed.
    outdated: BTreeSet<usize>,
    /// The invocations that run again in the second round, by the name of their policy.
    policy_reinvocations: BTreeMap<String, Invocations>,
}

impl Mutations {
    /// Notes that the object has changed since the calls so far.
    pub(super) fn outdate(&mut self) {
        self.outdated.extend(self.reinvocable.drain(..));
    }

    fn record_change(&mut self, name: &str) {
        self.outdate();
        if !self.changed_by.iter().any(|known| known == name) {
            self.changed_by.push(name.to_owned());
        }
    }
}

impl<'a> DynamicAdmission<'a> {
    pub(super) fn new(request: &'a ResourceRequest, view: &'a View, loaded: &'a Loaded) -> Self {
        Self { request, view, loaded, kinds: request.state.kinds(view) }
    }

    /// Runs one round of the mutating policies and webhooks, one at a time. Returns whether they
    /// changed `attributes.object`.
    pub(super) async fn mutate(
        &self,
        attributes: &mut Attributes,
        mutations: &mut Mutations,
    ) -> Result<bool, Status> {
        let mut changed = self.mutate_with_policies(attributes, mutations).await?;
        for (index, caller) in self.loaded.mutating.iter().enumerate() {
            // The second round calls only the webhooks that have asked to see later changes.
            if mutations.round > 0 && !mutations.outdated.contains(&index) {
                continue;
            }
            let Some(shown) = self.input_of(&caller.webhook, attributes).await? else { continue };
            let position = format!("round_{}_index_{index}", mutations.round);
            if let Some(object) = self.call_mutating(caller, &shown, &position).await? {
                let version = shown.kind.clone();
                attributes.object =
                    self.convert(attributes, object, &version, &attributes.kind).await?;
                mutations.record_change(&caller.webhook.name);
                changed = true;
            }
            if caller.webhook.reinvocation_policy == ReinvocationPolicy::IfNeeded {
                mutations.reinvocable.push(index);
            }
        }
        Ok(changed)
    }

    /// Runs the validating policies, and then calls the validating webhooks in parallel. The first
    /// refusal in their order counts.
    pub(super) async fn validate(&self, attributes: &Attributes) -> Result<(), Status> {
        self.validate_with_policies(attributes).await?;

        let mut matching = Vec::new();
        for caller in &self.loaded.validating {
            if let Some(shown) = self.input_of(&caller.webhook, attributes).await? {
                matching.push((caller, shown));
            }
        }
        if matching.is_empty() {
            return Ok(());
        }

        let context = self.context();
        let calls: Vec<_> =
            matching.iter().map(|(caller, shown)| caller.call(&context, shown)).collect();
        let verdicts = self.request.seat.wait_for(futures::future::join_all(calls)).await?;
        for (index, (verdict, (caller, _))) in verdicts.iter().zip(&matching).enumerate() {
            if matches!(verdict, Ok(Verdict::FailedOpen)) {
                let key = format!("failed-open.{VALIDATING}round_0_index_{index}");
                context.record.annotate(key, &caller.webhook.name);
            }
        }
        for verdict in verdicts {
            verdict?;
        }
        Ok(())
    }

    /// Returns the request as `webhook` must see it, or `None` if the webhook is not to be called.
    async fn input_of<'b>(
        &self,
        webhook: &Arc<Webhook>,
        attributes: &'b Attributes,
    ) -> Result<Option<Cow<'b, Attributes>>, Status> {
        let Some(kind) = webhook.matcher.matches(attributes, self.view, &self.kinds)? else {
            return Ok(None);
        };
        let shown = self.in_version(attributes, kind).await?;
        Ok(self.conditions_hold(webhook, &shown).await?.then_some(shown))
    }

    /// Calls one mutating webhook, applies its patch, and records the call for the audit event.
    /// Returns the object if the webhook changed it. `position`, such as `round_0_index_2`, ends
    /// the keys of the audit annotations.
    async fn call_mutating(
        &self,
        caller: &WebhookCaller,
        shown: &Attributes,
        position: &str,
    ) -> Result<Option<Value>, Status> {
        let Webhook { name, configuration, .. } = &*caller.webhook;
        let context = self.context();
        let record = context.record;
        let mut changed = None;
        match self.request.seat.wait_for(caller.call(&context, shown)).await?? {
            Verdict::Allowed { patch: None } => {}
            Verdict::Allowed { patch: Some(patch) } => {
                let patched = patch::apply(self.request, shown, &patch).map_err(|reason| {
                    internal_error(&format!("admission webhook {name:?} {reason}"))
                })?;
                changed = (patched != shown.object).then_some(patched);
                if self.request.state.config.audit.is_some() {
                    let value = json!({
                        "configuration": configuration, "webhook": name,
                        "patch": patch, "patchType": JSON_PATCH,
                    });
                    let key = format!("{PATCH_ANNOTATION_PREFIX}{position}");
                    record.annotate(key, &value.to_string());
                }
            }
            Verdict::FailedOpen => {
                record.annotate(format!("failed-open.{MUTATION}{position}"), name)
            }
        }

        let value =
            json!({"configuration": configuration, "webhook": name, "mutated": changed.is_some()});
        record.annotate(format!("{MUTATION}{position}"), &value.to_string());
        Ok(changed)
    }

    /// Returns `attributes` with both objects in the version `kind`, for `matchPolicy: Equivalent`.
    async fn in_version<'b>(
        &self,
        attributes: &'b Attributes,
        kind: Arc<Kind>,
    ) -> Result<Cow<'b, Attributes>, Status> {
        // The old object of a deletion is in the version in which it is stored.
        let is_stored = kind.conversion.is_some() && attributes.operation == Operation::Delete;
        if is_same_version(&kind, &attributes.kind) && !is_stored {
            return Ok(Cow::Borrowed(attributes));
        }
        let mut converted = Attributes { kind, ..attributes.clone() };
        for object in [&mut converted.object, &mut converted.old_object] {
            *object =
                self.convert(attributes, object.take(), &attributes.kind, &converted.kind).await?;
        }
        Ok(Cow::Owned(converted))
    }

    /// Converts an object of `attributes` between two versions of its kind.
    async fn convert(
        &self,
        attributes: &Attributes,
        object: Value,
        from: &Arc<Kind>,
        to: &Arc<Kind>,
    ) -> Result<Value, Status> {
        if object.is_null() || !attributes.has_parent_kind() {
            return Ok(object);
        }
        if to.conversion.is_some() {
            return conversion::value(self.request, object, to.api_version()).await;
        }
        if is_same_version(from, to) {
            return Ok(object);
        }
        let mut object = kinds::from_storage(to, kinds::to_storage(from, &object).into_owned());
        object["apiVersion"] = to.api_version().into();
        if let Schema::Custom(schema) = &to.schema {
            schema.prune(&mut object);
        }
        Ok(object)
    }

    fn context(&self) -> CallContext<'a> {
        let ResourceRequest { state, holder, origin, .. } = self.request;
        CallContext {
            monitor: self.request.state.member().monitor(),
            client: &*state.config.extensions,
            answers: &state.extension_answers,
            all_calls: &state.admission.all_calls,
            holder,
            record: &origin.admission,
        }
    }
}

fn is_same_version(kind: &Kind, other: &Kind) -> bool {
    kind.version == other.version && kind.group == other.group
}
