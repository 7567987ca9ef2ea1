//! An object reaches the log through the API server's write path or through `api::writes`, and
//! both validate it. This test finds all other production code that encodes an object.
use crate::repository::{assert_none, code_lines, crate_folders};

/// The calls that turn JSON into the body of a write without validating it.
const ENCODERS: [&str; 6] = [
    "suppose_created(",
    "suppose_replaced(",
    "kinds::body(",
    "kinds::replacement(",
    "body_of_any_size(",
    " Body::new(",
];

/// A file or folder that may call them, and the reason.
#[rustfmt::skip]
const EXCEPTIONS: &[(&str, &str)] = &[
    ("api/src/admission/fake_cluster.rs", "is only compiled for tests"),
    ("api/src/event_recorder.rs", "passes its bodies to `api::writes`"),
    ("api/src/kinds.rs", "defines the encoders"),
    ("api/src/writes.rs", "validates what it encodes"),
    ("api/src/kinds/excerpt.rs", "encodes a pod whose status the caller has validated"),
    ("api/src/kinds/core/pod/eviction.rs", "counts an eviction in the status of a valid budget"),
    ("api/src/quota.rs", "adds the usage of a valid object to the status of a valid quota"),
    ("apiserver/src/write/question.rs", "has validated what webhooks have changed"),
    ("apiserver/src/write/token_secret.rs", "builds a response"),
    ("apiserver/src/authorization/history.rs", "builds a response"),
    ("apiserver/src/encryption", "seals and opens valid Secrets"),
    ("apiserver/src/resource/conversion.rs", "builds a response"),
    ("apiserver/src/write/commit.rs", "is the end of the write path"),
    ("cloud/src/scaling.rs", "previews where pods would go"),
    ("control/src/operator/load_generator.rs", "writes fixed ConfigMaps to measure the log"),
    ("control/src/recovery/fork.rs", "empties the Secrets that a fork cannot read"),
    ("controllers/src/framework/admission", "joins parts that were each validated"),
    ("controllers/src/framework/previews.rs", "builds writes that never enter the log"),
    ("controllers/src/framework/writes.rs", "passes its bodies to `api::writes`"),
    ("debugger/", "writes nothing; an undo passes through the write path"),
    ("lib/grpc/", "has the bodies of HTTP"),
    ("lib/reconciler/src/cluster_model", "is the model of a forecast"),
    ("lib/recorder/", "must record another cluster's objects as they are"),
    ("simulation/", "is not production code"),
    ("tools/", "is not production code"),
];

#[test]
fn objects_are_encoded_only_where_they_are_validated() {
    let folders = crate_folders();
    let folders: Vec<&str> = folders.iter().map(String::as_str).collect();
    let mut found = code_lines(&folders, |line| ENCODERS.iter().any(|call| line.contains(call)));

    let is_used = |place: &str| found.iter().any(|location| location.starts_with(place));
    let places = EXCEPTIONS.iter().map(|(place, _)| (*place).to_owned());
    let unused: Vec<String> = places.filter(|place| !is_used(place)).collect();
    assert_none(&unused, "remove the exceptions that are not needed");

    found.retain(|location| !EXCEPTIONS.iter().any(|(place, _)| location.starts_with(place)));
    assert_none(&found, "build the write with api::writes, which validates the object");
}
