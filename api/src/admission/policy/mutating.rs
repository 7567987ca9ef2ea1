//! Evaluates a MutatingAdmissionPolicy (Kubernetes: `admission/plugin/policy/mutating`).
use super::evaluation::{self, BindingBudgets, Params, PolicyEvaluation};
use super::{MatchedPolicy, PolicyBinding};
use crate::admission::attributes::Attributes;
use crate::admission::expression::{EvaluationContext, StoredExpression};
use crate::schema::structure::{self, Message};
use crate::server_side_apply::{self, schema_path::SchemaPath};
use crate::status::{Reason, Status};
use crate::typed::admissionregistration_v1::MutatingAdmissionPolicySpec;
use crate::typed::{PatchType, ReinvocationPolicy};
use crate::{kinds, patch, schema};
use cel::Budget;
use json_patch::PatchOperation;
use model::json::depth;
use model::limits::OBJECT_BYTES_MAX;
use model::object::key::Key;
use serde_json::Value;
use std::collections::BTreeSet;

/// The result of one policy with all its bindings.
#[derive(Debug, Default)]
pub struct PolicyChange {
    /// `None` if no mutation changed the object.
    pub object: Option<Value>,
    /// The invocations that run again if there is a second round.
    pub reinvocations: Invocations,
}

/// Each invocation is the name of a binding, with the key of its parameter object.
pub type Invocations = BTreeSet<(String, Option<Key>)>;

/// `request` must be in the version `matched.kind`. In the second round, `only` has the
/// `reinvocations` of the first.
///
/// # Errors
/// 403 if the policy fails and does not ignore failures. 500 if a JSON patch gives an object that
/// cannot be decoded.
pub fn mutate(
    matched: &MatchedPolicy,
    request: &Attributes,
    only: Option<&Invocations>,
    context: EvaluationContext<'_>,
) -> Result<PolicyChange, Status> {
    let mut mutator = Mutator { matched, request, only, change: PolicyChange::default() };
    match PolicyEvaluation::new(&matched.policy, request, context) {
        Err(message) => mutator.fail(None, Reason::Forbidden, &message)?,
        Ok(evaluation) => {
            for binding in &matched.bindings {
                mutator.run_binding(&evaluation, binding)?;
            }
        }
    }
    Ok(mutator.change)
}

struct Mutator<'a> {
    matched: &'a MatchedPolicy,
    request: &'a Attributes,
    only: Option<&'a Invocations>,
    change: PolicyChange,
}

/// Why a mutation gives no object.
enum MutationFailure {
    /// A `test` operation failed, which only skips the mutation.
    Test,
    /// The failure policy applies.
    Failed(String),
    Undecodable(String),
}

impl From<String> for MutationFailure {
    fn from(message: String) -> Self {
        Self::Failed(message)
    }
}

impl From<Status> for MutationFailure {
    fn from(status: Status) -> Self {
        Self::Failed(format!("JSON Patch: {}", status.message))
    }
}

impl Mutator<'_> {
    fn object(&self) -> &Value {
        self.change.object.as_ref().unwrap_or(&self.request.object)
    }

    fn run_binding(
        &mut self,
        evaluation: &PolicyEvaluation<'_>,
        binding: &PolicyBinding,
    ) -> Result<(), Status> {
        match evaluation.invocations(binding) {
            Err(message) => self.fail(Some(binding), Reason::Forbidden, &message),
            Ok((invocations, mut budgets)) => invocations
                .iter()
                .try_for_each(|params| self.invoke(evaluation, binding, params, &mut budgets)),
        }
    }

    fn invoke(
        &mut self,
        evaluation: &PolicyEvaluation<'_>,
        binding: &PolicyBinding,
        params: &Params,
        budgets: &mut BindingBudgets<'_>,
    ) -> Result<(), Status> {
        let invocation = (binding.name.clone(), params.as_ref().map(|object| object.key.clone()));
        if self.only.is_some_and(|only| !only.contains(&invocation)) {
            return Ok(());
        }
        let params = match evaluation.begin(self.object(), params, budgets) {
            Ok(Some(params)) if !self.object().is_null() => params,
            Ok(_) => return Ok(()),
            Err(message) => return self.fail(Some(binding), Reason::Invalid, &message),
        };

        for mutation in &evaluation.programs.mutations {
            match mutated(evaluation, mutation, self.object(), &params, &mut budgets.expressions) {
                Ok(Some(object)) => self.change.object = Some(object),
                Ok(None) | Err(MutationFailure::Test) => {}
                Err(MutationFailure::Failed(message)) => {
                    self.fail(Some(binding), Reason::Invalid, &message)?;
                }
                Err(MutationFailure::Undecodable(message)) => {
                    let policy = &self.matched.policy.name;
                    return Err(Status::internal(format!(
                        "Internal error occurred: {message} (MutatingAdmissionPolicy '{policy}')"
                    )));
                }
            }
        }

        let spec = MutatingAdmissionPolicySpec::new(&self.matched.policy.spec);
        if spec.reinvocation_policy() == ReinvocationPolicy::IfNeeded {
            self.change.reinvocations.insert(invocation);
        }
        Ok(())
    }

    fn fail(
        &self,
        binding: Option<&PolicyBinding>,
        reason: Reason,
        message: &str,
    ) -> Result<(), Status> {
        let policy = &self.matched.policy;
        if policy.ignores_failures() {
            return Ok(());
        }

        let subject = match binding {
            Some(binding) => format!("policy '{}' with binding '{}'", policy.name, binding.name),
            None => format!("policy {:?}", policy.name),
        };
        let message = format!("{subject} denied request: {message}");
        let mut status = evaluation::denial(self.request, message.clone());
        status.message = message;
        status.reason = reason;
        Err(status)
    }
}

/// Returns the pruned and defaulted result of one mutation, or `None` if it changes nothing.
fn mutated(
    evaluation: &PolicyEvaluation<'_>,
    (patch_type, expression): &(PatchType, StoredExpression),
    object: &Value,
    params: &Value,
    budget: &mut Budget<'_>,
) -> Result<Option<Value>, MutationFailure> {
    let bindings = evaluation.bindings(object, params);
    let evaluated = expression.run(|program| {
        let result = program.evaluate(&bindings, budget)?;
        Ok((result.to_json(budget)?, result))
    });
    let (patch, result) = evaluated.map_err(|failure| failure.message)?;
    if patch.as_array().is_some_and(Vec::is_empty) {
        return Ok(None);
    }

    // Each mutation copies the object, and could make it larger and deeper.
    let bytes = object.to_string().len();
    evaluation::charge(budget, bytes)?;
    if bytes > 2 * OBJECT_BYTES_MAX || depth::measure(&patch).0 > depth::LEVELS_MAX {
        return Err("the mutated object is too large".to_owned().into());
    }

    let request = evaluation.request.attributes;
    let mut new = match (patch_type, result.type_name()) {
        (PatchType::JSONPatch, "list") => patch::json::apply_with(object, &patch, explain)?,
        (PatchType::JSONPatch, _) => {
            let message = "type mismatch: JSONPatchType.expression should evaluate to array";
            return Err(message.to_owned().into());
        }
        (_, "Object") => applied(request, object, &patch)
            .map_err(|error| format!("error applying patch: {error}"))?,
        (_, other) => {
            let message = "unsupported return type from ApplyConfiguration expression";
            return Err(format!("{message}: {other}").into());
        }
    };
    if new == *object {
        return Ok(None);
    }

    let unknown = read_fields(request, &mut new).map_err(MutationFailure::Undecodable)?;
    if !unknown.is_empty() && !request.kind.custom() {
        let fields: Vec<_> = unknown.iter().map(|path| format!("unknown field {path:?}")).collect();
        let message = format!("strict decoding error: {}", fields.join(", "));
        return Err(MutationFailure::Undecodable(message));
    }
    if request.has_parent_kind() {
        kinds::default(&request.kind, &mut new);
    }
    Ok(Some(new))
}

/// The reason why `operation` failed on `document`.
fn explain(document: &Value, operation: &PatchOperation) -> MutationFailure {
    let path = operation.path().as_str();
    let name = match operation {
        PatchOperation::Test(_) => {
            let parent = path.rsplit_once('/').map_or("", |(parent, _)| parent);
            if document.pointer(parent).is_some() {
                return MutationFailure::Test;
            }
            "test"
        }
        PatchOperation::Add(_) => "add",
        PatchOperation::Remove(_) => "remove",
        PatchOperation::Replace(_) => "replace",
        PatchOperation::Move(_) => "move",
        PatchOperation::Copy(_) => "copy",
    };
    MutationFailure::Failed(format!(
        "JSON Patch: {name} operation does not apply: doc is missing path: {path:?}: missing value"
    ))
}

/// Merges an apply configuration into `object`.
fn applied(request: &Attributes, object: &Value, config: &Value) -> Result<Value, String> {
    let untyped =
        |error: String| format!("failed to convert patch object to typed object: {error}");
    let unknown = read_fields(request, &mut config.clone()).map_err(untyped)?;
    if let Some(path) = unknown.first() {
        return Err(untyped(format!(".{path}: field not declared in schema")));
    }

    let schema = match request.has_parent_kind() {
        true => SchemaPath::of(&request.kind),
        false => body_message(request).map_or(SchemaPath::Untyped, SchemaPath::Message),
    };
    server_side_apply::check(schema, config).map_err(untyped)?;
    server_side_apply::merge_granular(schema, object, config).map_err(|paths| {
        let paths = paths.join(", ");
        format!(
            "invalid ApplyConfiguration: may not mutate atomic arrays, maps or structs: {paths}"
        )
    })
}

/// Normalizes the body of `request`. Removes its unknown fields, and returns their paths.
fn read_fields(request: &Attributes, body: &mut Value) -> Result<Vec<String>, String> {
    if !body.is_object() {
        return Err("the result is not an object".into());
    }
    if request.has_parent_kind() {
        return schema::read_fields(&request.kind, body);
    }
    body_message(request).map_or(Ok(Vec::new()), |message| schema::fields::check(message, body))
}

/// The schema of a subresource's body, such as a Scale. The options of a connection have none.
fn body_message(request: &Attributes) -> Option<&'static Message> {
    let body = request.kind.subresource(&request.subresource)?;
    let package = body.group.split('.').next().filter(|label| !label.is_empty()).unwrap_or("core");
    structure::message(&format!("api.{package}.{}.{}", body.version, body.kind))
}
