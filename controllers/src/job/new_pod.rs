//! Builds a Job's pod from the template, with the tracking finalizer and, for an Indexed Job, the
//! completion index.
use super::backoff_limit_per_index::IndexFailures;
use super::indexes::INDEX;
use super::pods;
use crate::framework::owner_references::controller_reference;
use crate::framework::pods::{from_template, generate_name};
use crate::framework::writes::create;
use api::typed::batch_v1::Job;
use api::typed::core_v1::{Container, Pod, PodTemplateSpec};
use model::command::Write;
use model::object::Object;
use serde_json::{Value, json};
use store::context::Context;

/// The maximum length of a generated name's prefix: the 63 bytes of a host name, less the suffix.
const PREFIX_MAX: usize = 58;

/// Returns the name of a new pod and the write that creates it. `index` is its completion index
/// with the earlier failures. `count` numbers the names generated in one decision.
///
/// # Errors
/// Admission rejected the pod, or it cannot be encoded.
pub(super) fn write(
    context: Context<'_>,
    job: &Object,
    template: PodTemplateSpec<'_>,
    index: Option<(usize, Option<IndexFailures>)>,
    count: &mut u64,
) -> Result<(String, Write), String> {
    let mut template = template.json().clone();
    pods::track(&mut template);
    let name = &*job.key.name;
    let prefix =
        index.map_or_else(|| format!("{name}-"), |(index, _)| indexed(&mut template, name, index));
    if let Some((_, Some(failures))) = index {
        failures.write(&mut template);
    }
    let namespace = &*job.key.namespace;
    let pod_name = generate_name(context, Pod::RESOURCE, namespace, &prefix, job.uid, count);
    let owner = controller_reference(Job::API_VERSION, Job::KIND, job);
    let pod = from_template(
        context,
        PodTemplateSpec::new(&template),
        namespace,
        &pod_name,
        &prefix,
        &format!("{name}-"),
        owner,
    )?;
    Ok((pod_name, create(Pod::RESOURCE, &pod).map_err(|error| error.to_string())?))
}

/// Adds the index to the template and returns the prefix of the pod's name.
fn indexed(template: &mut Value, job: &str, index: usize) -> String {
    let index = index.to_string();
    let metadata = PodTemplateSpec::FIELD.metadata();
    let spec = PodTemplateSpec::FIELD.spec();
    metadata.annotations().insert(template, INDEX, &*index);
    metadata.labels().insert(template, INDEX, &*index);
    if spec.hostname().json(template).is_null() {
        spec.hostname().set(template, format!("{}-{index}", head(job, 63 - index.len() - 1)));
    }
    for containers in [spec.init_containers(), spec.containers()] {
        for container in containers.items_mut(template) {
            add_index_variable(container);
        }
    }
    format!("{}-{index}-", head(job, PREFIX_MAX - index.len() - 2))
}

/// Adds the environment variable with the index, unless the container defines it.
fn add_index_variable(container: &mut Value) {
    const NAME: &str = "JOB_COMPLETION_INDEX";
    if Container::new(container).env().iter().all(|variable| variable.name() != NAME) {
        let path = format!("metadata.labels['{INDEX}']");
        let source = json!({"fieldRef": {"apiVersion": "v1", "fieldPath": path}});
        Container::FIELD.env().push(container, json!({"name": NAME, "valueFrom": source}));
    }
}

/// The first bytes of a name, which is ASCII.
fn head(name: &str, bytes_max: usize) -> &str {
    name.get(..bytes_max).unwrap_or(name)
}
