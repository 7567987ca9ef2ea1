//! Runs the admission policies that match a request, and the match conditions of webhooks.
use super::{DynamicAdmission, Mutations};
use crate::admission::patch;
use crate::authorization;
use crate::encryption::OpeningReader;
use crate::extension::admission::webhook::internal_error;
use crate::request::admission_record::POLICY_PREFIX;
use api::admission::attributes::Attributes;
use api::admission::expression::EvaluationContext;
use api::admission::policy::{mutating, validating};
use api::admission::webhook::Webhook;
use api::authorization::AuthorizationAttributes;
use api::status::Status;
use api::typed::FailurePolicy;
use api::user::UserInfo;
use cel::Effort;
use std::collections::BTreeMap;
use std::sync::Arc;
use store::view::View;

impl DynamicAdmission<'_> {
    /// Runs one round of the mutating policies. Returns whether they changed `attributes.object`.
    pub(super) async fn mutate_with_policies(
        &self,
        attributes: &mut Attributes,
        mutations: &mut Mutations,
    ) -> Result<bool, Status> {
        let pass = &self.loaded.configuration.mutating;
        let mut effort = Effort::inline();
        let mut changed = false;
        for matched in pass.matching_policies(attributes, self.view, &self.kinds)? {
            let name = matched.policy.name.clone();
            // The second round runs only the invocations that the first one has noted for it.
            let only = mutations.policy_reinvocations.remove(&name);
            if mutations.round > 0 && only.is_none() {
                continue;
            }

            // Evaluate the policy on the object in the version that its rule names.
            let shown = self.in_version(attributes, matched.kind.clone()).await?;
            let change = self.evaluate(&shown, &mut effort, move |request, context| {
                mutating::mutate(&matched, request, only.as_ref(), context)
            });
            let change = change.await??;
            if !change.reinvocations.is_empty() {
                mutations.policy_reinvocations.insert(name.clone(), change.reinvocations);
            }
            let Some(object) = change.object else { continue };

            // The result passes the same checks as a webhook's. They may undo the change, for
            // example by pruning an unknown field, so the comparison comes after them.
            let object = patch::accept(self.request, &shown, object).map_err(|reason| {
                internal_error(&format!("MutatingAdmissionPolicy {name:?} {reason}"))
            })?;
            if object != shown.object {
                let version = shown.kind.clone();
                attributes.object =
                    self.convert(attributes, object, &version, &attributes.kind).await?;
                mutations.record_change(&format!("{POLICY_PREFIX}{name}"));
                changed = true;
            }
        }
        Ok(changed)
    }

    /// Runs the validating policies, and returns the first denial. The others still run, so that
    /// the audit event is complete.
    pub(super) async fn validate_with_policies(
        &self,
        attributes: &Attributes,
    ) -> Result<(), Status> {
        let pass = &self.loaded.configuration.validating;
        let mut effort = Effort::inline();
        let mut denial = None;
        let mut annotations = BTreeMap::new();
        let record = &self.request.origin.admission;
        for matched in pass.matching_policies(attributes, self.view, &self.kinds)? {
            let shown = self.in_version(attributes, matched.kind.clone()).await?;
            let verdict = self.evaluate(&shown, &mut effort, move |request, context| {
                validating::validate(&matched, request, context)
            });
            let verdict = verdict.await?;

            denial = denial.or(verdict.denial);
            for warning in &verdict.response.warnings {
                record.warn(warning);
            }
            for (key, value) in verdict.response.audit {
                annotations.entry(key).or_insert(value);
            }
        }

        for (key, value) in annotations {
            record.annotate(key, &value);
        }
        denial.map_or(Ok(()), Err)
    }

    /// Whether the match conditions of `webhook` let it be called.
    ///
    /// # Errors
    /// 403 if a condition fails, unless the webhook's failures are ignored.
    pub(super) async fn conditions_hold(
        &self,
        webhook: &Arc<Webhook>,
        attributes: &Attributes,
    ) -> Result<bool, Status> {
        if webhook.conditions.is_empty() {
            return Ok(true);
        }

        let own = webhook.clone();
        let mut effort = Effort::inline();
        let result = self.evaluate(attributes, &mut effort, move |request, context| {
            own.conditions.hold(request, context)
        });
        match result.await? {
            Ok(hold) => Ok(hold),
            Err(_) if webhook.failure_policy == FailurePolicy::Ignore => Ok(false),
            Err(error) => Err(attributes
                .forbidden(&format!("{error} (matchConditions of webhook {:?})", webhook.name))),
        }
    }

    /// Runs `work`, which evaluates CEL. It first tries on this thread, within the effort that is
    /// left in `inline`. If that runs out, it starts again on a worker thread, so that a costly
    /// expression does not delay other requests. Only then is the request copied.
    async fn evaluate<T: Send + 'static>(
        &self,
        attributes: &Attributes,
        inline: &mut Effort,
        work: impl Fn(&Attributes, EvaluationContext<'_>) -> T + Send + 'static,
    ) -> Result<T, Status> {
        let state = self.request.state.clone();
        let kinds = self.kinds.clone();
        // As in `ResourceRequest::view_of_rights`.
        let rights = self.request.draft.as_ref().map(|_| state.member().view());
        let run = move |view: &View, attributes: &Attributes, effort: &Effort| {
            let authorize = &|user: &UserInfo, action: &AuthorizationAttributes<'_>| {
                let view = rights.as_deref().unwrap_or(view);
                authorization::authorize_at(&state, view, user, action).map(|why| why.to_string())
            };
            let reader = OpeningReader::new(view, &state.config.keys);
            let context = EvaluationContext { cluster: &reader, kinds: &kinds, authorize, effort };
            let result = work(attributes, context);
            reader.finish().map(|()| result).map_err(Status::from)
        };
        if !inline.is_exhausted() {
            let result = run(self.view, attributes, inline);
            if !inline.is_exhausted() {
                return result;
            }
        }

        let view = self.view.clone();
        let attributes = attributes.clone();
        let threads = &self.request.state.workers;
        threads
            .run(&self.request.holder, inline, move |effort| run(&view, &attributes, effort))
            .await?
    }
}
