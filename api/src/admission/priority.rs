//! Priority: sets a pod's priority from its PriorityClass or the default class, and allows only one
//! default class. The plug-in LimitedScopes restricts the system classes.
mod limited_scopes;

use super::request::{AdmissionRequest, AdmissionResponse, Operation, Plugin};
use crate::status::Status;
use crate::unstructured::text;
use serde_json::{Value, json};

pub const PLUGIN: Plugin =
    Plugin { name: "Priority", admit: Some(admit), validate: Some(check_single_default) };

/// Kubernetes has these rules only if its plug-in ResourceQuota is configured for them.
pub const LIMITED_SCOPES: Plugin =
    Plugin { name: "LimitedScopes", admit: None, validate: Some(check_scopes) };

const CLASSES: &str = "priorityclasses.scheduling.k8s.io";

fn admit(request: &AdmissionRequest<'_>, pod: &mut Value) -> Result<(), Status> {
    if !request.is_for("pods") || !pod["spec"].is_object() {
        return Ok(());
    }
    match request.operation {
        Operation::Create => set_priority(request, pod),
        // Keep the stored values if the client omits these fields.
        Operation::Update => {
            for field in ["priority", "preemptionPolicy"] {
                let had =
                    request.old.and_then(|old| old["spec"].get(field)).filter(|had| !had.is_null());
                if let Some(had) = had
                    && pod["spec"][field].is_null()
                {
                    pod["spec"][field] = had.clone();
                }
            }
            Ok(())
        }
        _ => Ok(()),
    }
}

fn set_priority(request: &AdmissionRequest<'_>, pod: &mut Value) -> Result<(), Status> {
    let name = text(&pod["spec"], "priorityClassName").to_owned();
    let class = if name.is_empty() {
        default_class(request)
    } else {
        let detail = format!("no PriorityClass with name {name} was found");
        let found = request.cluster.get(CLASSES, "", &name).map(|class| class.value());
        Some(found.ok_or_else(|| request.forbidden(pod, &detail))?)
    };
    let computed = class.as_ref().and_then(|class| class["value"].as_i64()).unwrap_or(0);
    let requested = &pod["spec"]["priority"];
    if requested.as_i64().is_some_and(|requested| requested != computed) {
        let detail = format!(
            "the integer value of priority ({requested}) must not be provided in pod spec; \
             priority \
             admission controller computed {computed} from the given PriorityClass name"
        );
        return Err(request.forbidden(pod, &detail));
    }
    let policy = class
        .as_ref()
        .map(|class| text(class, "preemptionPolicy"))
        .filter(|policy| !policy.is_empty());
    let policy = policy.unwrap_or("PreemptLowerPriority");
    if let Some(requested) = pod["spec"]["preemptionPolicy"].as_str()
        && requested != policy
    {
        let detail = format!(
            "the string value of PreemptionPolicy ({requested}) must not be provided in pod spec; \
             priority admission controller computed {policy} from the given PriorityClass name"
        );
        return Err(request.forbidden(pod, &detail));
    }
    if let Some(class) = class.as_ref()
        && name.is_empty()
    {
        pod["spec"]["priorityClassName"] = class["metadata"]["name"].clone();
    }
    pod["spec"]["priority"] = computed.into();
    pod["spec"]["preemptionPolicy"] = policy.into();
    Ok(())
}

/// Returns the default class. If a race created two, the one with the lower value is used.
fn default_class(request: &AdmissionRequest<'_>) -> Option<Value> {
    let classes = request.cluster.list(CLASSES, None).into_iter();
    classes
        .filter(|class| class.value_at(&["globalDefault"]) == true)
        .map(|class| class.value())
        .min_by_key(|class| class["value"].as_i64().unwrap_or(0))
}

fn check_scopes(
    request: &AdmissionRequest<'_>,
    object: &Value,
    response: &mut AdmissionResponse,
) -> Result<(), Status> {
    if request.is(Operation::Create, "pods") {
        let refusal = limited_scopes::check(request, object);
        return refusal.map_or(Ok(()), |detail| Err(request.forbidden(object, &detail)));
    }
    if matches!(request.operation, Operation::Create | Operation::Update)
        && request.subresource.is_empty()
        && let Some(path) = crate::kinds::strategy(request.kind).pod_template
    {
        let template = path.split('.').fold(object, |value, field| &value[field]);
        let refusal = limited_scopes::check(request, template);
        response.warnings.extend(refusal.map(|detail| format!("pods would be refused: {detail}")));
    }
    Ok(())
}

fn check_single_default(
    request: &AdmissionRequest<'_>,
    class: &Value,
    _: &mut AdmissionResponse,
) -> Result<(), Status> {
    let changes = matches!(request.operation, Operation::Create | Operation::Update);
    if !request.is_for(CLASSES) || !changes || class["globalDefault"] != true {
        return Ok(());
    }
    let name = text(&class["metadata"], "name");
    match default_class(request).map(|other| other["metadata"]["name"].clone()) {
        Some(other) if request.operation == Operation::Create || other != json!(name) => {
            let other = other.as_str().unwrap_or_default();
            let detail = format!(
                "PriorityClass {other} is already marked as default. Only one default can exist"
            );
            Err(request.forbidden(class, &detail))
        }
        _ => Ok(()),
    }
}
