//! Converts a HorizontalPodAutoscaler between autoscaling/v1 and the storage version v2. Fields
//! that v1 lacks are kept in annotations, as in Kubernetes.
use crate::kinds::strategy::Conversion;
use serde_json::{Map, Value, json};

pub(crate) const CONVERSION: Conversion = Conversion {
    group: "autoscaling",
    version: "v1",
    to_storage: to_v2,
    from_storage: to_v1,
    field_labels: &[],
};

const METRICS: &str = "autoscaling.alpha.kubernetes.io/metrics";
const BEHAVIOR: &str = "autoscaling.alpha.kubernetes.io/behavior";
const CURRENT: &str = "autoscaling.alpha.kubernetes.io/current-metrics";
const CONDITIONS: &str = "autoscaling.alpha.kubernetes.io/conditions";
/// The default target of CPU utilization, in percent.
const DEFAULT_UTILIZATION: i64 = 80;
const TARGET_UTILIZATION: &str = "targetCPUUtilizationPercentage";
const CURRENT_UTILIZATION: &str = "currentCPUUtilizationPercentage";

fn to_v1(mut value: Value) -> Value {
    let metrics = take(&mut value, "spec", "metrics");
    let metrics = metrics.as_array().cloned().unwrap_or_default();
    // The first CPU metric has its own field in v1.
    let processor = metrics.iter().find(|metric| is_cpu_metric(metric));
    if let Some(share) = processor.map(|metric| &metric["resource"]["target"]["averageUtilization"])
        && share.is_number()
    {
        put(&mut value, "spec", TARGET_UTILIZATION, share.clone());
    }
    let others: Vec<Value> = metrics
        .iter()
        .filter(|metric| {
            !(is_cpu_metric(metric)
                && metric["resource"]["target"]["averageUtilization"].is_number())
        })
        .map(|metric| convert_metric(metric, source_to_v1))
        .collect();
    set_annotation(&mut value, METRICS, &others.into());
    let behavior = take(&mut value, "spec", "behavior");
    set_annotation(&mut value, BEHAVIOR, &behavior);
    if value["status"].is_object() {
        let current = take(&mut value, "status", "currentMetrics");
        let current = current.as_array().cloned().unwrap_or_default();
        let shares = current.iter().filter(|metric| is_cpu_metric(metric));
        if let Some(share) = shares
            .map(|metric| &metric["resource"]["current"]["averageUtilization"])
            .rfind(|share| share.is_number())
        {
            put(&mut value, "status", CURRENT_UTILIZATION, share.clone());
        }
        let current: Vec<Value> =
            current.iter().map(|metric| convert_metric(metric, status_to_v1)).collect();
        set_annotation(&mut value, CURRENT, &current.into());
        let conditions = take(&mut value, "status", "conditions");
        set_annotation(&mut value, CONDITIONS, &conditions);
    }
    with_api_version(value, "autoscaling/v1")
}

fn to_v2(mut value: Value) -> Value {
    let utilization = take(&mut value, "spec", TARGET_UTILIZATION);
    let noted = take_annotation(&mut value, METRICS);
    let mut metrics: Vec<Value> = noted
        .as_array()
        .into_iter()
        .flatten()
        .map(|metric| convert_metric(metric, source_to_v2))
        .collect();
    if utilization.is_number() {
        metrics.push(cpu_metric(&utilization));
    }
    if metrics.is_empty() {
        metrics.push(cpu_metric(&DEFAULT_UTILIZATION.into()));
    }
    put(&mut value, "spec", "metrics", metrics.into());
    let behavior = take_annotation(&mut value, BEHAVIOR);
    if behavior.is_object() {
        put(&mut value, "spec", "behavior", behavior);
    }
    let current = take_annotation(&mut value, CURRENT);
    let conditions = take_annotation(&mut value, CONDITIONS);
    if value["status"].is_object() {
        let share = take(&mut value, "status", CURRENT_UTILIZATION);
        if let Some(current) = current.as_array() {
            let current =
                current.iter().map(|metric| convert_metric(metric, status_to_v2)).collect();
            put(&mut value, "status", "currentMetrics", current);
        } else if share.is_number() {
            let current = json!([{
                "type": "Resource",
                "resource": {"name": "cpu", "current": {"averageUtilization": share}},
            }]);
            put(&mut value, "status", "currentMetrics", current);
        }
        if conditions.is_array() {
            put(&mut value, "status", "conditions", conditions);
        }
    }
    with_api_version(value, "autoscaling/v2")
}

fn with_api_version(mut value: Value, api_version: &str) -> Value {
    if let Some(fields) = value.as_object_mut() {
        fields.insert("apiVersion".into(), api_version.into());
    }
    value
}

/// The metrics of a v2 autoscaler that specifies none.
pub(crate) fn default_metrics() -> Value {
    json!([cpu_metric(&DEFAULT_UTILIZATION.into())])
}

fn cpu_metric(share: &Value) -> Value {
    json!({
        "type": "Resource",
        "resource": {"name": "cpu", "target": {"type": "Utilization", "averageUtilization": share}},
    })
}

fn is_cpu_metric(metric: &Value) -> bool {
    metric["type"] == "Resource" && metric["resource"]["name"] == "cpu"
}

/// Returns the fields of `value[parent]`, if it is an object.
fn fields_mut<'a>(value: &'a mut Value, parent: &str) -> Option<&'a mut Map<String, Value>> {
    value.get_mut(parent).and_then(Value::as_object_mut)
}

fn take(value: &mut Value, parent: &str, field: &str) -> Value {
    fields_mut(value, parent).and_then(|fields| fields.remove(field)).unwrap_or_default()
}

fn put(value: &mut Value, parent: &str, field: &str, new: Value) {
    if let Some(fields) = fields_mut(value, parent) {
        fields.insert(field.into(), new);
    }
}

/// Stores a value as JSON in an annotation, unless the value is null or an empty list.
fn set_annotation(value: &mut Value, annotation: &str, noted: &Value) {
    let empty = noted.as_array().is_some_and(Vec::is_empty);
    if noted.is_null() || empty {
        return;
    }
    let Some(meta) = fields_mut(value, "metadata") else { return };
    let annotations = meta.entry("annotations").or_insert_with(|| json!({}));
    if let Some(annotations) = annotations.as_object_mut() {
        annotations.insert(annotation.into(), noted.to_string().into());
    }
}

/// Removes an annotation and returns its parsed JSON.
fn take_annotation(value: &mut Value, annotation: &str) -> Value {
    let Some(meta) = fields_mut(value, "metadata") else { return Value::Null };
    let Some(annotations) = meta.get_mut("annotations").and_then(Value::as_object_mut) else {
        return Value::Null;
    };
    let found = annotations.remove(annotation);
    if annotations.is_empty() {
        meta.remove("annotations");
    }
    found
        .and_then(|text| model::json::memory::parse(text.as_str()?.as_bytes()).ok())
        .unwrap_or_default()
}

/// Copies a metric and converts its source to the other version.
fn convert_metric(metric: &Value, convert: fn(&str, &Value) -> Value) -> Value {
    let mut out = Map::new();
    for (field, source) in metric.as_object().into_iter().flatten() {
        out.insert(
            field.clone(),
            if source.is_object() { convert(field, source) } else { source.clone() },
        );
    }
    Value::Object(out)
}

/// Builds an object from the fields that are not null.
fn without_nulls<const N: usize>(fields: [(&str, &Value); N]) -> Value {
    let there = fields.into_iter().filter(|(_, value)| !value.is_null());
    Value::Object(there.map(|(name, value)| (name.to_owned(), value.clone())).collect())
}

fn source_to_v1(kind: &str, source: &Value) -> Value {
    let target = &source["target"];
    let metric = &source["metric"];
    match kind {
        "object" => without_nulls([
            ("target", &source["describedObject"]),
            ("metricName", &metric["name"]),
            ("targetValue", target.get("value").unwrap_or(&json!("0"))),
            ("selector", &metric["selector"]),
            ("averageValue", &target["averageValue"]),
        ]),
        "pods" => without_nulls([
            ("metricName", &metric["name"]),
            ("targetAverageValue", &target["averageValue"]),
            ("selector", &metric["selector"]),
        ]),
        "external" => without_nulls([
            ("metricName", &metric["name"]),
            ("metricSelector", &metric["selector"]),
            ("targetValue", &target["value"]),
            ("targetAverageValue", &target["averageValue"]),
        ]),
        _ => without_nulls([
            ("name", &source["name"]),
            ("targetAverageUtilization", &target["averageUtilization"]),
            ("targetAverageValue", &target["averageValue"]),
            ("container", &source["container"]),
        ]),
    }
}

fn source_to_v2(kind: &str, source: &Value) -> Value {
    let of = |name: &str, selector: &str| {
        without_nulls([("name", &source[name]), ("selector", &source[selector])])
    };
    let target = |kind: &str, value: &str, average: &str, share: &str| {
        without_nulls([
            ("type", &kind.into()),
            ("value", &source[value]),
            ("averageValue", &source[average]),
            ("averageUtilization", &source[share]),
        ])
    };
    match kind {
        "object" => {
            let by = if source["averageValue"].is_null() { "Value" } else { "AverageValue" };
            let mut goal = target(by, "targetValue", "averageValue", "");
            if by == "AverageValue"
                && goal["value"] == "0"
                && let Some(goal) = goal.as_object_mut()
            {
                goal.remove("value");
            }
            json!({
                "describedObject": source["target"], "target": goal,
                "metric": of("metricName", "selector"),
            })
        }
        "pods" => json!({"metric": of("metricName", "selector"),
            "target": target("AverageValue", "", "targetAverageValue", "")}),
        "external" => {
            let by = if source["targetValue"].is_null() { "AverageValue" } else { "Value" };
            json!({"metric": of("metricName", "metricSelector"),
                "target": target(by, "targetValue", "targetAverageValue", "")})
        }
        _ => {
            let by = if source["targetAverageUtilization"].is_null() {
                "AverageValue"
            } else {
                "Utilization"
            };
            let goal = target(by, "", "targetAverageValue", "targetAverageUtilization");
            without_nulls([
                ("name", &source["name"]),
                ("container", &source["container"]),
                ("target", &goal),
            ])
        }
    }
}

fn status_to_v1(kind: &str, source: &Value) -> Value {
    let current = &source["current"];
    let metric = &source["metric"];
    match kind {
        "object" => without_nulls([
            ("target", &source["describedObject"]),
            ("metricName", &metric["name"]),
            ("currentValue", &current["value"]),
            ("selector", &metric["selector"]),
            ("averageValue", &current["averageValue"]),
        ]),
        "pods" => without_nulls([
            ("metricName", &metric["name"]),
            ("currentAverageValue", &current["averageValue"]),
            ("selector", &metric["selector"]),
        ]),
        "external" => without_nulls([
            ("metricName", &metric["name"]),
            ("metricSelector", &metric["selector"]),
            ("currentValue", &current["value"]),
            ("currentAverageValue", &current["averageValue"]),
        ]),
        _ => without_nulls([
            ("name", &source["name"]),
            ("currentAverageUtilization", &current["averageUtilization"]),
            ("currentAverageValue", &current["averageValue"]),
            ("container", &source["container"]),
        ]),
    }
}

fn status_to_v2(kind: &str, source: &Value) -> Value {
    let of = |selector: &str| {
        without_nulls([("name", &source["metricName"]), ("selector", &source[selector])])
    };
    let current = |average: &str| {
        without_nulls([
            ("value", &source["currentValue"]),
            ("averageValue", &source[average]),
            ("averageUtilization", &source["currentAverageUtilization"]),
        ])
    };
    match kind {
        "object" => {
            json!({
                "describedObject": source["target"], "metric": of("selector"),
                "current": current("averageValue"),
            })
        }
        "pods" => json!({"metric": of("selector"), "current": current("currentAverageValue")}),
        "external" => {
            json!({"metric": of("metricSelector"), "current": current("currentAverageValue")})
        }
        _ => without_nulls([
            ("name", &source["name"]),
            ("container", &source["container"]),
            ("current", &current("currentAverageValue")),
        ]),
    }
}

#[cfg(test)]
mod tests {
    use super::{to_v1, to_v2};
    use serde_json::json;

    #[test]
    fn conversion_to_v1_loses_nothing() {
        let whole = json!({
            "apiVersion": "autoscaling/v2", "kind": "HorizontalPodAutoscaler",
            "metadata": {"name": "h"},
            "spec": {
                "scaleTargetRef": {"kind": "Deployment", "name": "d"},
                "minReplicas": 1, "maxReplicas": 3,
                "metrics": [
                    {
                        "type": "Pods",
                        "pods": {
                            "metric": {"name": "m"},
                            "target": {"type": "AverageValue", "averageValue": "2"},
                        },
                    },
                    {
                        "type": "Object",
                        "object": {
                            "describedObject": {"kind": "Service", "name": "s"},
                            "target": {"type": "Value", "value": "5"},
                            "metric": {"name": "o"},
                        },
                    },
                    {
                        "type": "External",
                        "external": {
                            "metric": {"name": "e"},
                            "target": {"type": "AverageValue", "averageValue": "1"},
                        },
                    },
                    {
                        "type": "ContainerResource",
                        "containerResource": {
                            "name": "memory", "container": "c",
                            "target": {"type": "Utilization", "averageUtilization": 7},
                        },
                    },
                    {
                        "type": "Resource",
                        "resource": {
                            "name": "cpu",
                            "target": {"type": "Utilization", "averageUtilization": 50},
                        },
                    },
                ],
                "behavior": {"scaleDown": {"selectPolicy": "Disabled"}},
            },
            "status": {
                "currentReplicas": 1, "desiredReplicas": 2,
                "currentMetrics": [{
                    "type": "Resource",
                    "resource": {
                        "name": "cpu",
                        "current": {"averageUtilization": 9, "averageValue": "10m"},
                    },
                }],
                "conditions": [{"type": "AbleToScale", "status": "True"}],
            },
        });
        let old = to_v1(whole.clone());
        assert_eq!(
            (&old["spec"]["targetCPUUtilizationPercentage"], &old["apiVersion"]),
            (&json!(50), &json!("autoscaling/v1"))
        );
        assert_eq!(old["status"]["currentCPUUtilizationPercentage"], 9);
        let notes = old["metadata"]["annotations"].as_object().expect("annotations");
        assert_eq!(notes.len(), 4, "{notes:?}");
        let metrics = notes["autoscaling.alpha.kubernetes.io/metrics"].as_str().expect("text");
        assert!(metrics.contains(r#"{"metricName":"m","targetAverageValue":"2"}"#), "{metrics}");
        assert_eq!(to_v2(old), whole);
    }

    #[test]
    fn the_default_metric_is_cpu_utilization() {
        let old = json!({
            "apiVersion": "autoscaling/v1",
            "metadata": {"name": "h"},
            "spec": {"maxReplicas": 3},
        });
        let new = to_v2(old);
        assert_eq!(new["spec"]["metrics"][0]["resource"]["target"]["averageUtilization"], 80);
        let old = to_v1(new);
        assert_eq!(old["spec"], json!({"maxReplicas": 3, "targetCPUUtilizationPercentage": 80}));
        assert!(old["metadata"].get("annotations").is_none());
    }
}
