//! Checks a ValidatingAdmissionPolicy against the schemas of the kinds that it names (KEP-3488).
//! The result is only a warning, because a policy may test the kind before it reads a field.
use super::compilation::DECLARATIONS;
use crate::admission::expression;
use crate::kind::{Kind, Schema};
use crate::kinds::apiextensions::custom_resource_definition::outline::{self, DEFINITIONS};
use crate::kinds::{custom, names};
use crate::schema::structural::cel_types;
use crate::schema::structure::{self, OBJECT_META, Shape, Type as FieldType};
use crate::typed::admissionregistration_v1::ValidatingAdmissionPolicySpec;
use crate::unstructured::items;
use cel::{Declarations, Declared, Type};
use model::limits::STRICT_ERRORS_MAX;
use model::object::reader::ObjectReader;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The kinds against which one policy is checked, as in Kubernetes.
const KINDS_MAX: usize = 10;

/// Returns `status.typeChecking`. A wildcard names no kind.
#[must_use]
pub fn check(cluster: &dyn ObjectReader, spec: ValidatingAdmissionPolicySpec<'_>) -> Value {
    let mut kinds = declarations(cluster, spec);
    let mut environment = expression::environment(spec.json());
    for variable in spec.variables() {
        let program = environment.compile(variable.expression()).ok();
        for declarations in kinds.values_mut() {
            let checked = program
                .as_ref()
                .and_then(|one| one.check(variable.expression(), declarations).ok());
            let name = format!("variables.{}", variable.name());
            declarations.variables.extend(checked.map(|checked| (name, checked.r#type.erased())));
        }
        environment.declare_lazy_variable(variable.name());
    }

    let sources = spec.validations().iter().enumerate().flat_map(|(index, one)| {
        [
            (index, "expression", one.expression()),
            (index, "messageExpression", one.message_expression()),
        ]
    });
    // Validation reports an expression that does not compile.
    let warnings =
        sources.filter(|(_, _, source)| !source.is_empty()).filter_map(|(index, field, source)| {
            let program = environment.compile(source).ok()?;
            let errors = kinds.iter().filter_map(|(kind, declarations)| {
                Some(format!("{kind}: {}\n", program.check(source, declarations).err()?))
            });
            let warning = errors.reduce(|all, next| all + "\n" + &next)?;
            let path = format!("spec.validations[{index}].{field}");
            Some(json!({"fieldRef": path, "warning": warning}))
        });
    let warnings: Vec<_> = warnings.take(STRICT_ERRORS_MAX).collect();
    if warnings.is_empty() { json!({}) } else { json!({"expressionWarnings": warnings}) }
}

/// The variables for each kind, by its name in a warning.
fn declarations(
    cluster: &dyn ObjectReader,
    spec: ValidatingAdmissionPolicySpec<'_>,
) -> BTreeMap<String, Declarations> {
    let rules = items(spec.match_constraints().json(), "resourceRules");
    let has = |rule, field, name: &str| items(rule, field).iter().any(|one| one == name);
    let param = spec.param_kind();
    let param_group = param.api_version().split('/').next().unwrap_or_default();
    let mut definitions = cluster.list(DEFINITIONS, None);
    definitions.retain(|one| {
        let plural = one.key.name.split('.').next().unwrap_or_default();
        rules.iter().any(|rule| has(rule, "resources", plural))
            || outline::declares(one, param_group, param.kind())
    });
    let custom: Vec<_> = definitions.iter().flat_map(|one| custom::from_object(one)).collect();
    let all = || names::builtin().iter().chain(&custom);

    let params =
        all().find(|kind| *kind.kind == *param.kind() && kind.api_version() == param.api_version());
    let params = params.map_or(Type::Dyn, kind_type);
    let named = all().filter(|kind| {
        rules.iter().any(|rule| {
            has(rule, "resources", &kind.plural)
                && has(rule, "apiGroups", &kind.group)
                && has(rule, "apiVersions", &kind.version)
        })
    });
    let declare = |kind: &Kind| {
        let object = kind_type(kind);
        let own = [("object", &object), ("oldObject", &object), ("params", &params)];
        let mut declarations = DECLARATIONS.clone();
        declarations.variables.extend(own.map(|(name, r#type)| (name.into(), r#type.clone())));
        (format!("{}/{}, Kind={}", kind.group, kind.version, kind.kind), declarations)
    };
    named.take(KINDS_MAX).map(declare).collect()
}

fn kind_type(kind: &Kind) -> Type {
    let own = match &kind.schema {
        Schema::Message(name) => Some(message_type(name)),
        Schema::Custom(schema) => cel_types::declare(schema.root()).map(|root| root.r#type),
    };
    let Some(Type::Object(mut fields)) = own else { return Type::Dyn };
    let usual = [
        ("apiVersion", Type::STRING),
        ("kind", Type::STRING),
        ("metadata", message_type(OBJECT_META)),
    ];
    Arc::make_mut(&mut fields).extend(usual.map(|(name, one)| (name.into(), Declared::of(one))));
    Type::Object(fields)
}

fn message_type(name: &str) -> Type {
    // A schema contains itself.
    let message = structure::message(name).filter(|one| one.short() != "JSONSchemaProps");
    let Some(message) = message else { return Type::Dyn };
    let fields = message.json_fields().into_iter().map(|field| {
        let item = match field.kind {
            FieldType::Bool => Type::BOOL,
            FieldType::Int32 | FieldType::Int64 => Type::INT,
            FieldType::String | FieldType::Duration => Type::STRING,
            FieldType::Message(name) => message_type(name),
            _ => Type::Dyn,
        };
        let whole = match field.shape {
            Shape::One => item,
            Shape::List => Type::list(item),
            Shape::Map => Type::map(Type::STRING, item),
        };
        (field.name.into(), Declared::of(whole))
    });
    Type::Object(Arc::new(fields.collect()))
}
