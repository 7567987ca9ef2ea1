//! Encodes the ConversionReview for the conversion webhook of a custom kind, and checks the answer
//! (Kubernetes' `conversion/webhook_converter.go`). The errors are Kubernetes' messages.
use crate::unstructured::text;
use crate::validation::errors::FieldErrors;
use crate::validation::labels;
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};

pub const V1: &str = "apiextensions.k8s.io/v1";
pub const V1BETA1: &str = "apiextensions.k8s.io/v1beta1";
const KIND: &str = "ConversionReview";

/// One question to a webhook.
#[derive(Clone, Copy, Debug)]
pub struct ConversionReview<'a> {
    /// `V1` or `V1BETA1`.
    pub api_version: &'a str,
    pub uid: &'a str,
    /// The kind of the objects.
    pub kind: &'a str,
    pub desired_api_version: &'a str,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Answer<'a> {
    api_version: Option<String>,
    kind: Option<String>,
    #[serde(borrow)]
    response: Option<Response<'a>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Response<'a> {
    uid: Option<String>,
    result: Option<Value>,
    #[serde(borrow)]
    converted_objects: Option<Vec<&'a RawValue>>,
}

impl ConversionReview<'_> {
    /// The JSON of the review. `objects` are JSON too.
    #[must_use]
    pub fn encode(&self, objects: &[String]) -> String {
        let api_version = json!(self.api_version);
        let uid = json!(self.uid);
        let desired = json!(self.desired_api_version);
        let objects = objects.join(",");
        format!(
            "{{\"kind\":\"{KIND}\",\"apiVersion\":{api_version},\"request\":{{\"uid\":{uid},\
             \"desiredAPIVersion\":{desired},\"objects\":[{objects}]}}}}"
        )
    }

    /// The JSON of each converted object in the webhook's answer.
    ///
    /// # Errors
    /// If the answer is malformed, belongs to another review or reports a failure.
    pub fn decode<'b>(&self, body: &'b [u8]) -> Result<Vec<&'b RawValue>, String> {
        let answer: Answer<'b> = serde_json::from_slice(body).map_err(|error| error.to_string())?;
        // Kubernetes checks neither the type nor the uid in v1beta1.
        let is_strict = self.api_version == V1;
        let version = answer.api_version.unwrap_or_default();
        let kind = answer.kind.unwrap_or_default();
        if is_strict && (version != V1 || kind != KIND) {
            return Err(format!(
                "expected webhook response of {V1}, Kind={KIND}, got {version}, Kind={kind}"
            ));
        }
        let response = answer.response.ok_or("no response provided")?;
        let uid = response.uid.unwrap_or_default();
        if is_strict && uid != self.uid {
            return Err(format!("expected response.uid={:?}, got {uid:?}", self.uid));
        }

        let result = response.result.unwrap_or_default();
        match (text(&result, "status"), text(&result, "message")) {
            ("Success", _) => Ok(response.converted_objects.unwrap_or_default()),
            (status, "") => Err(format!("response.result.status was '{status}', not 'Success'")),
            (_, message) => Err(message.to_owned()),
        }
    }

    /// The converted object with the `metadata` that was sent, except for labels and annotations.
    ///
    /// # Errors
    /// If it has the wrong version, is another object, or has invalid labels or annotations.
    pub fn accept(&self, mut metadata: Value, converted: &RawValue) -> Result<Value, String> {
        let object = model::json::value(converted.get().as_bytes()).filter(Value::is_object);
        let mut object = object.ok_or("it is not a JSON object, or is nested too deeply")?;
        for (name, field, expected) in
            [("groupVersion", "apiVersion", self.desired_api_version), ("kind", "kind", self.kind)]
        {
            let received = text(&object, field);
            if received != expected {
                return Err(format!("invalid {name} (expected {expected}, received {received})"));
            }
        }
        let returned = &object["metadata"];
        for (name, field) in [("name", "name"), ("namespace", "namespace"), ("UID", "uid")] {
            let expected = text(&metadata, field);
            let received = text(returned, field);
            if received != expected {
                return Err(format!("must have the same {name}: {expected} != {received}"));
            }
        }

        for field in ["labels", "annotations"] {
            if returned[field] == metadata[field] {
                continue;
            }
            check_map(returned, field)?;
            let Some(metadata) = metadata.as_object_mut() else { continue };
            match returned[field].as_object().filter(|map| !map.is_empty()) {
                Some(map) => metadata.insert(field.into(), map.clone().into()),
                None => metadata.remove(field),
            };
        }
        object["metadata"] = metadata;
        Ok(object)
    }
}

/// Checks the labels or the annotations that a webhook has changed.
fn check_map(metadata: &Value, field: &str) -> Result<(), String> {
    let map = &metadata[field];
    let path = format!("metadata.{field}");
    if !map.is_null() && !map.as_object().is_some_and(|map| map.values().all(Value::is_string)) {
        return Err(format!("{path} must be a map of strings"));
    }
    let mut errors = FieldErrors::default();
    match field {
        "labels" => labels::validate(metadata, field, &path, &mut errors),
        _ => labels::validate_annotations(metadata, &path, &mut errors),
    }
    errors.causes.first().map_or(Ok(()), |cause| Err(format!("{path}: {}", cause.message)))
}
