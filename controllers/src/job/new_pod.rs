//! Builds a Job's pod from the template, with the tracking finalizer and, for an Indexed Job, the
//! completion index.
use super::backoff_limit_per_index::IndexFailures;
use super::indexes::INDEX;
use super::pods;
use crate::framework::owner_references::controller_reference;
use crate::framework::pods::{from_template, generate_name};
use crate::framework::writes::create;
use api::unstructured::{at, list, set};
use model::command::Write;
use model::object::Object;
use serde_json::{Value, json};
use store::view::View;

/// The maximum length of a generated name's prefix.
const PREFIX_MAX: usize = 58;

/// Returns the name of a new pod and the write that creates it. `index` is its completion index
/// with the earlier failures. `count` numbers the names generated in one decision.
///
/// # Errors
/// Admission rejected the pod, or it cannot be encoded.
pub(super) fn write(
    view: &View,
    job: &Object,
    value: &Value,
    index: Option<(usize, Option<IndexFailures>)>,
    count: &mut u64,
) -> Result<(String, Write), String> {
    let mut template = at(value, "/spec/template").clone();
    pods::track(&mut template);
    let name = &*job.key.name;
    let prefix =
        index.map_or_else(|| format!("{name}-"), |(index, _)| indexed(&mut template, name, index));
    if let Some((_, Some(tries))) = index {
        tries.write(&mut template);
    }
    let namespace = &*job.key.namespace;
    let pod_name = generate_name(view, "pods", namespace, &prefix, job.uid, count);
    let owner = controller_reference("batch/v1", "Job", job);
    let pod =
        from_template(view, &template, namespace, &pod_name, &prefix, &format!("{name}-"), owner)?;
    Ok((pod_name, create("pods", &pod).map_err(|error| error.to_string())?))
}

/// Adds the index to the template and returns the prefix of the pod's name.
fn indexed(template: &mut Value, job: &str, index: usize) -> String {
    let shown = index.to_string();
    for member in ["annotations", "labels"] {
        set(template, &["metadata", member, INDEX], &*shown);
    }
    if at(template, "/spec/hostname").is_null() {
        set(
            template,
            &["spec", "hostname"],
            format!("{}-{shown}", head(job, 63 - shown.len() - 1)),
        );
    }
    for member in ["initContainers", "containers"] {
        let mut containers = list(template, &format!("/spec/{member}")).to_vec();
        for container in &mut containers {
            let mut env = list(container, "/env").to_vec();
            if !env.iter().any(|variable| variable["name"] == "JOB_COMPLETION_INDEX") {
                let from = json!({
                    "fieldRef": {
                        "apiVersion": "v1", "fieldPath": format!("metadata.annotations['{INDEX}']"),
                    }
                });
                env.push(json!({"name": "JOB_COMPLETION_INDEX", "valueFrom": from}));
            }
            set(container, &["env"], env);
        }
        if !containers.is_empty() {
            set(template, &["spec", member], containers);
        }
    }
    format!("{}-{shown}-", head(job, PREFIX_MAX - shown.len() - 2))
}

/// The first bytes of a name, which is ASCII.
fn head(name: &str, most: usize) -> &str {
    name.get(..most).unwrap_or(name)
}
