//! The environment of a container: `env`, `envFrom`, references, `$(VAR)`, and the variables that
//! name services. Pure.
use super::budget::Budget;
use super::resources::thousandths;
use super::spec::{Container, Pod, Quantity, ResourceFieldRef, Resources, ValueFrom};
use crate::service_objects::{ServiceObjects, decode_text};
use api::format::go::quoted;
use api::typed::AnyObject;
use api::typed::core_v1::{ConfigMap, Secret, Service};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use model::ip_family::join_host_port;
use model::redaction::{DISTINCT_BYTES_MIN, KnownCredentials};
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The data that variables and volumes can refer to: objects of the pod's namespace, and facts
/// about the node.
#[derive(Clone, Debug, Default)]
pub struct Sources {
    pub config_maps: BTreeMap<String, Arc<Value>>,
    pub secrets: BTreeMap<String, Arc<Value>>,
    /// The JSON of the Services of the pod's namespace.
    pub services: Vec<Arc<str>>,
    /// The Service `kubernetes` with its EndpointSlices.
    pub api_service: ServiceObjects,
    /// The handler of each RuntimeClass that a pod of this node names.
    pub runtime_handlers: BTreeMap<String, String>,
    /// The layers of images that are mounted as volumes, top first, by the image's name.
    pub images: BTreeMap<String, Vec<std::path::PathBuf>>,
    /// The paths at which drivers have published these volumes. A refresh leaves it empty.
    pub published: BTreeMap<String, std::path::PathBuf>,
    /// The service account tokens of the pod.
    pub tokens: BTreeMap<TokenKey, String>,
    pub node_name: String,
    pub host_ips: Vec<String>,
    pub pod_ips: Vec<String>,
    /// The node's allocatable resources, which stand in for the limits that a pod lacks.
    pub allocatable: BTreeMap<String, Quantity>,
}

/// Identifies a service account token that a volume requests.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
pub struct TokenKey {
    /// The token's audience. An empty text stands for the API server.
    pub audience: String,
    pub seconds: u64,
}

/// Returns the container's variables in order. A later variable replaces an earlier one of the same
/// name.
///
/// # Errors
/// If a required source is missing, or the variables are too large. The container then waits
/// with `CreateContainerConfigError`.
pub fn resolve(
    pod: &Pod,
    container: &Container,
    sources: &Sources,
) -> Result<Vec<(String, String)>, String> {
    resolve_with_files(pod, container, sources, &|_, _| Ok(String::new()))
}

/// Returns the container's variables like [`resolve`], and also those from files. `read_file` gets
/// the name of a volume and a path in it.
///
/// A later definition replaces an earlier one, so the sources are read from the weakest to the
/// strongest: Services, `envFrom`, and `env`.
pub(crate) fn resolve_with_files(
    pod: &Pod,
    container: &Container,
    sources: &Sources,
    read_file: &dyn Fn(&str, &str) -> Result<String, String>,
) -> Result<Vec<(String, String)>, String> {
    // The Service `kubernetes` gets its variables even without `enableServiceLinks`, because
    // clients find the API server through them.
    let mut known: BTreeMap<String, String> = BTreeMap::new();
    let has_links = pod.spec.enable_service_links.unwrap_or(true);
    let linked = if has_links { &sources.services[..] } else { &[] };
    for service in linked.iter().chain(&sources.api_service.service) {
        add_service_variables(Service::new(&decode_text(service)), &mut known);
    }

    // A small spec can refer to a large object many times, so each copy is charged to a budget.
    let mut budget = Budget::of_container("the container's variables", pod);
    // The names in the order of their definitions.
    let mut names: Vec<String> = known.keys().cloned().collect();
    for from in &container.env_from {
        let (kind, reference, objects) = match (&from.config_map_ref, &from.secret_ref) {
            (Some(reference), _) => ("configmap", reference, &sources.config_maps),
            (None, Some(reference)) => ("secret", reference, &sources.secrets),
            (None, None) => continue,
        };
        let Some(object) = objects.get(&reference.name) else {
            if reference.optional {
                continue;
            }
            return Err(format!("{kind} \"{}\" not found", reference.name));
        };
        for (key, value) in texts(object) {
            let name = format!("{}{key}", from.prefix);
            budget.charge(size_of::<String>() + name.len() + value.len())?;
            names.push(name.clone());
            known.insert(name, value);
        }
    }

    // `$(NAME)` sees only the variables that are defined before it. An optional source that is
    // missing defines nothing.
    for variable in &container.env {
        let value = match &variable.value_from {
            None => expand(&variable.value, &known, &mut budget)?,
            Some(ValueFrom { file_key_ref: Some(reference), .. }) => {
                let text = read_file(&reference.volume_name, &reference.path)?;
                budget.charge(text.len())?;
                let Some(value) = super::env_file::value(&text, reference)? else { continue };
                value.to_owned()
            }
            Some(from) => {
                let Some(value) = resolve_value_from(pod, container, from, sources)? else {
                    continue;
                };
                budget.charge(value.len())?;
                value
            }
        };
        names.push(variable.name.clone());
        known.insert(variable.name.clone(), value);
    }

    // The runtime would refuse it too, but its error quotes the value, which may be a Secret's.
    if let Some((name, _)) = known.iter().find(|(_, value)| value.contains('\0')) {
        return Err(format!("the variable {name} has a NUL byte; mount binary data as a file"));
    }

    // A variable has the position of its last definition.
    let mut variables: Vec<_> =
        names.iter().rev().filter_map(|name| known.remove_entry(name)).collect();
    variables.reverse();
    Ok(variables)
}

impl Sources {
    /// Removes the values of the pod's Secrets from an error, into which `$(NAME)` may have put
    /// them. A short one, such as a user's name, stays, because any text may have it by chance.
    pub(crate) fn redact(&self, error: &str) -> String {
        let mut known = KnownCredentials::new();
        for value in self.secrets.values().flat_map(|secret| texts(secret).into_values()) {
            if value.len() >= DISTINCT_BYTES_MIN {
                known.add(&value);
            }
        }
        known.redact(error)
    }

    /// Refuses a whole command line with a Secret's value in the place of the program. The runtime
    /// would not find it, and would quote it in the container's status.
    pub(crate) fn check_program(&self, program: &str) -> Result<(), String> {
        if !program.contains(char::is_whitespace) {
            return Ok(());
        }
        let shown = self.redact(program);
        if shown == program {
            return Ok(());
        }
        Err(format!("{shown:?} is no program; give each word of `command` an item of its own"))
    }
}

/// Replaces `$(NAME)` by its value and `$$` by `$`. Unknown variables stay unchanged.
///
/// # Errors
/// If the result exceeds the budget.
pub fn expand(
    text: &str,
    known: &BTreeMap<String, String>,
    budget: &mut Budget,
) -> Result<String, String> {
    // Without this, each `$(` after the last `)` would search the whole rest.
    let unclosed = text.rfind(')').map_or(text.len(), |last| text.len() - last);
    let mut out = String::new();
    let mut rest = text;
    while !rest.is_empty() {
        let (length, piece) = match rest.find('$') {
            Some(0) if rest.starts_with("$$") => (2, "$"),
            Some(0) if rest.starts_with("$(") && rest.len() > unclosed => {
                let end = rest.find(')').expect("the last one is still ahead");
                (end + 1, known.get(&rest[2..end]).map_or(&rest[..=end], String::as_str))
            }
            Some(0) => (1, "$"),
            Some(at) => (at, &rest[..at]),
            None => (rest.len(), rest),
        };
        budget.charge(piece.len())?;
        out.push_str(piece);
        rest = &rest[length..];
    }
    Ok(out)
}

/// Returns the value of a `valueFrom`, or `None` if its source is optional and missing.
fn resolve_value_from(
    pod: &Pod,
    container: &Container,
    from: &ValueFrom,
    sources: &Sources,
) -> Result<Option<String>, String> {
    if let Some(field) = &from.field_ref {
        return self::field(pod, &field.field_path, sources).map(Some);
    }
    if let Some(resource) = &from.resource_field_ref {
        return self::resource(pod, container, resource, sources).map(Some);
    }
    let (kind, reference, objects) = match (&from.config_map_key_ref, &from.secret_key_ref) {
        (Some(reference), _) => ("configmap", reference, &sources.config_maps),
        (None, Some(reference)) => ("secret", reference, &sources.secrets),
        (None, None) => return Err("valueFrom has no source that this node supports".into()),
    };
    let Some(object) = objects.get(&reference.name) else {
        return if reference.optional {
            Ok(None)
        } else {
            Err(format!("{kind} \"{}\" not found", reference.name))
        };
    };
    match entry(object, &reference.key) {
        Some(bytes) => Ok(Some(String::from_utf8_lossy(&bytes).into_owned())),
        None if reference.optional => Ok(None),
        None => Err(format!(
            "couldn't find key {} in {} {}/{}",
            reference.key,
            if kind == "secret" { Secret::KIND } else { ConfigMap::KIND },
            pod.metadata.namespace,
            reference.name
        )),
    }
}

/// Returns the value of a downward API field.
///
/// # Errors
/// If there is no such field.
pub fn field(pod: &Pod, path: &str, sources: &Sources) -> Result<String, String> {
    if let Some(key) = subscript(path, "metadata.labels") {
        return Ok(pod.metadata.labels.get(key).cloned().unwrap_or_default());
    }
    if let Some(key) = subscript(path, "metadata.annotations") {
        return Ok(pod.metadata.annotations.get(key).cloned().unwrap_or_default());
    }
    let pod_ips = if pod.spec.host_network { &sources.host_ips } else { &sources.pod_ips };
    Ok(match path {
        "metadata.name" => pod.metadata.name.clone(),
        "metadata.namespace" => pod.metadata.namespace.clone(),
        "metadata.uid" => pod.metadata.uid.clone(),
        "metadata.labels" => as_lines(&pod.metadata.labels),
        "metadata.annotations" => as_lines(&pod.metadata.annotations),
        "spec.nodeName" => sources.node_name.clone(),
        "spec.serviceAccountName" => pod.spec.service_account_name.clone(),
        "status.hostIP" => sources.host_ips.first().cloned().unwrap_or_default(),
        "status.hostIPs" => sources.host_ips.join(","),
        "status.podIP" => pod_ips.first().cloned().unwrap_or_default(),
        "status.podIPs" => pod_ips.join(","),
        _ => return Err(format!("unsupported fieldPath: {path}")),
    })
}

/// Formats labels or annotations as lines of the form `key="value"`.
fn as_lines(map: &BTreeMap<String, String>) -> String {
    let lines = map.iter().map(|(key, value)| format!("{key}={}", quoted(value)));
    lines.collect::<Vec<_>>().join("\n")
}

/// Returns the key of a path of the form `field['key']`.
fn subscript<'a>(path: &'a str, field: &str) -> Option<&'a str> {
    path.strip_prefix(field)?.strip_prefix("['")?.strip_suffix("']")
}

/// Returns the value of `resourceFieldRef`, in units of its divisor, rounded up.
///
/// # Errors
/// If the container does not exist or the divisor is invalid.
pub fn resource(
    pod: &Pod,
    container: &Container,
    reference: &ResourceFieldRef,
    sources: &Sources,
) -> Result<String, String> {
    let container = match reference.container_name.as_str() {
        "" => container,
        name => {
            pod.container(name).ok_or_else(|| format!("resourceFieldRef: no container {name}"))?
        }
    };

    // All amounts are in thousandths, so that a divisor such as `1m` needs no fractions. A limit
    // that is missing or zero is the pod's, or else the node's. A missing request is the limit.
    let Resources { requests, limits } = &container.resources;
    let (side, name) = reference.resource.split_once('.').unwrap_or(("", &reference.resource));
    let read = |amounts: &BTreeMap<String, Quantity>| amounts.get(name).and_then(thousandths);
    let amount = if side == "limits" {
        let candidates = [limits, &pod.spec.resources.limits, &sources.allocatable];
        candidates.into_iter().filter_map(read).find(|amount| *amount > 0)
    } else {
        read(requests).or_else(|| read(limits))
    };
    let amount = amount.unwrap_or(0);

    // The default divisor is one whole unit, so a limit of `250m` CPU gives 1. Clients write an
    // unset divisor as "0".
    let divisor = match &reference.divisor {
        Some(Quantity::Text(text)) if text == "0" => 1_000,
        Some(divisor) => thousandths(divisor)
            .filter(|divisor| *divisor > 0)
            .ok_or("resourceFieldRef: the divisor is not a positive quantity")?,
        None => 1_000,
    };
    Ok((amount / divisor + i128::from(amount % divisor != 0)).to_string())
}

/// Returns the `data` of a ConfigMap or Secret as text. A Secret's base64 is decoded.
pub(crate) fn texts(object: &Value) -> BTreeMap<String, String> {
    data(object).map(|(key, bytes)| (key, String::from_utf8_lossy(&bytes).into_owned())).collect()
}

/// Returns the `data` of a ConfigMap or Secret as bytes. Entries with invalid base64 are left out.
pub(crate) fn data(object: &Value) -> impl Iterator<Item = (String, Vec<u8>)> {
    let keys = ConfigMap::new(object).data().iter();
    keys.filter_map(|(key, _)| Some((key.to_owned(), entry(object, key)?)))
}

/// Returns one entry of `data`.
pub(crate) fn entry(object: &Value, key: &str) -> Option<Vec<u8>> {
    // Both kinds have the same field.
    let text = ConfigMap::new(object).data().get(key)?;
    if AnyObject::new(object).kind() == Secret::KIND {
        STANDARD.decode(text).ok()
    } else {
        Some(text.into())
    }
}

/// Adds `REDIS_SERVICE_HOST` and the other variables of Docker links for a Service.
fn add_service_variables(service: Service<'_>, into: &mut BTreeMap<String, String>) {
    let name = service.metadata().name();
    let ip = service.spec().cluster_ip();
    if ip.is_empty() || ip == "None" {
        return;
    }
    let upper = |text: &str| text.to_uppercase().replace('-', "_");
    let prefix = upper(name);
    into.insert(format!("{prefix}_SERVICE_HOST"), ip.into());
    for (at, port) in service.spec().ports().iter().enumerate() {
        let Some(number) = port.port() else { continue };
        let protocol = if port.protocol().is_empty() { "TCP" } else { port.protocol() };
        let url = format!("{}://{}", protocol.to_lowercase(), join_host_port(ip, number));
        if at == 0 {
            into.insert(format!("{prefix}_SERVICE_PORT"), number.to_string());
            into.insert(format!("{prefix}_PORT"), url.clone());
        }
        if !port.name().is_empty() {
            into.insert(
                format!("{prefix}_SERVICE_PORT_{}", upper(port.name())),
                number.to_string(),
            );
        }
        let stem = format!("{prefix}_PORT_{number}_{protocol}");
        into.insert(stem.clone(), url);
        into.insert(format!("{stem}_PROTO"), protocol.to_lowercase());
        into.insert(format!("{stem}_PORT"), number.to_string());
        into.insert(format!("{stem}_ADDR"), ip.into());
    }
}

#[cfg(test)]
mod tests;
