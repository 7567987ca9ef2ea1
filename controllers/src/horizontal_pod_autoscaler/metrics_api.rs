//! The requests to aggregated API servers for metrics, and their responses (Kubernetes'
//! `podautoscaler/metrics/client.go`).
use crate::framework::owner_lookup;
use api::format::duration;
use api::quantity::Quantity;
use api::selector::LabelSelector;
use api::typed::autoscaling_v2::{MetricIdentifier, MetricSpec};
use api::typed::core_v1::Namespace;
use api::typed::meta_v1::OwnerReference;
use api::usage::{CUSTOM_GROUP, EXTERNAL_GROUP, GROUP};
use model::revision::Millis;
use model::usage::{Sample, TimedSample, Usage};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use std::collections::BTreeMap;
use store::view::View;

/// A GET for metrics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MetricsRequest {
    /// The API group that serves the metric.
    pub group: &'static str,
    /// The possible versions of the group. The first that has an APIService is used.
    pub versions: &'static [&'static str],
    /// The path below the version, and the query. It is percent-encoded.
    pub path: String,
}

/// A value in thousandths, with the name of the object that it describes.
pub(super) type NamedValue = (String, u64);

impl MetricsRequest {
    /// The request for the CPU and memory usage of `pods`.
    pub(super) fn usage(namespace: &str, pods: &LabelSelector) -> Self {
        let path =
            format!("namespaces/{namespace}/pods?labelSelector={}", escape(&pods.to_string()));
        Self { group: GROUP, versions: &["v1beta1"], path }
    }

    /// The request for a Pods, Object or External metric. It never leaves `namespace`.
    ///
    /// # Errors
    /// If the selector is invalid, or the kind of the described object is unknown.
    pub(super) fn of(
        view: &View,
        namespace: &str,
        pods: &LabelSelector,
        metric: MetricSpec<'_>,
    ) -> Result<Self, String> {
        let identifier = identifier(metric);
        let name = segment(identifier.name())?;
        let selector =
            identifier.selector().present().map(|labels| LabelSelector::of(labels.json()));
        let selector = selector.transpose().map_err(|status| status.message.clone())?;
        let selector = escape(&selector.unwrap_or_default().to_string());

        let described = metric.object().described_object();
        let below = match metric.r#type() {
            "External" => {
                let path = format!("namespaces/{namespace}/{name}?labelSelector={selector}");
                return Ok(Self { group: EXTERNAL_GROUP, versions: &["v1beta1"], path });
            }
            "Pods" => format!("pods/*/{name}?labelSelector={}&", escape(&pods.to_string())),
            _ if described.kind() == Namespace::KIND && !described.api_version().contains('/') => {
                format!("metrics/{name}?")
            }
            _ => {
                // An owner reference has the same fields, and some more.
                let key = owner_lookup::key(view, namespace, OwnerReference::new(described.json()));
                let key =
                    key.ok_or_else(|| format!("no matches for kind {:?}", described.kind()))?;
                format!("{}/{}/{name}?", key.resource, segment(described.name())?)
            }
        };
        let path = format!("namespaces/{namespace}/{below}metricLabelSelector={selector}");
        Ok(Self { group: CUSTOM_GROUP, versions: &["v1beta2", "v1beta1"], path })
    }
}

/// The name and the selector of a Pods, Object or External metric.
pub(super) fn identifier(metric: MetricSpec<'_>) -> MetricIdentifier<'_> {
    match metric.r#type() {
        "Pods" => metric.pods().metric(),
        "Object" => metric.object().metric(),
        _ => metric.external().metric(),
    }
}

/// Reads a `MetricValueList` or an `ExternalMetricValueList`.
///
/// # Errors
/// If it is malformed or empty.
pub(super) fn values(response: &[u8]) -> Result<Vec<NamedValue>, String> {
    #[derive(Deserialize)]
    struct Item {
        #[serde(default, rename = "describedObject")]
        described: Named,
        value: serde_json::Value,
    }

    let values = items(response)?.into_iter().map(|Item { described, value }| {
        let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        Ok((described.name, thousandths(&text)?))
    });
    let values = values.collect::<Result<Vec<_>, String>>()?;
    if values.is_empty() {
        Err("no metrics returned from the metrics API".into())
    } else {
        Ok(values)
    }
}

/// Reads a `PodMetricsList`, and returns the samples by the names of their pods.
///
/// # Errors
/// If it is malformed.
pub(super) fn samples(response: &[u8]) -> Result<BTreeMap<String, TimedSample>, String> {
    #[derive(Deserialize)]
    struct Item {
        metadata: Named,
        timestamp: String,
        window: String,
        containers: Option<Vec<Container>>,
    }
    #[derive(Deserialize)]
    struct Container {
        name: String,
        usage: Amounts,
    }
    #[derive(Deserialize)]
    struct Amounts {
        cpu: String,
        memory: String,
    }

    let mut samples = BTreeMap::new();
    for Item { metadata, timestamp, window, containers } in items(response)? {
        let time = Millis::parse(&timestamp).ok_or("a sample has an invalid timestamp")?;
        let window = duration::nanos(&window).map_err(|_| "a sample has an invalid window")?;
        let mut sample = Sample { window: window.unsigned_abs() / 1_000_000, ..Sample::default() };
        for Container { name, usage } in containers.unwrap_or_default() {
            let cpu = thousandths(&usage.cpu)?.saturating_mul(1_000_000);
            let memory = thousandths(&usage.memory)? / 1_000;
            sample.total.cpu = sample.total.cpu.saturating_add(cpu);
            sample.total.memory = sample.total.memory.saturating_add(memory);
            sample.containers.push((name, Usage { cpu, memory }));
        }
        if !sample.containers.is_empty() {
            samples.insert(metadata.name, TimedSample { time, sample });
        }
    }
    Ok(samples)
}

#[derive(Default, Deserialize)]
struct Named {
    #[serde(default)]
    name: String,
}

/// Decodes the items of a list. The error has no details, because it is stored in the autoscaler,
/// and the server would choose its size.
fn items<T: serde::de::DeserializeOwned>(response: &[u8]) -> Result<Vec<T>, String> {
    #[derive(Deserialize)]
    struct List<T> {
        items: Option<Vec<T>>,
    }

    let list = serde_json::from_slice::<List<T>>(response);
    Ok(list.map_err(|_| "the response is not a list of metrics")?.items.unwrap_or_default())
}

/// Parses a quantity into thousandths. A negative quantity counts as zero.
fn thousandths(text: &str) -> Result<u64, String> {
    let quantity = Quantity::parse(text).map_err(|_| "a metric's value is not a quantity")?;
    Ok(u64::try_from(quantity.thousandths()).unwrap_or(0))
}

/// Escapes a name as one segment of a path. It refuses names such as `..`, with which a request
/// could leave its namespace.
fn segment(name: &str) -> Result<String, String> {
    if name.is_empty() || !api::validation::names::path_segment(name).is_empty() {
        return Err(format!("{name:?} is not a valid name"));
    }
    Ok(escape(name))
}

/// Percent-encodes all but the unreserved characters of RFC 3986.
fn escape(text: &str) -> String {
    const RESERVED: &AsciiSet =
        &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    utf8_percent_encode(text, RESERVED).to_string()
}
