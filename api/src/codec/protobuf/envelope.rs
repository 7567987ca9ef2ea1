//! Definitions shared by the protobuf decoder and encoder: the magic prefix and the message of each
//! kind.
use crate::schema::structure::{Message, MessageField, Type, message, messages};

/// The prefix of every body. A `runtime.Unknown` follows.
pub(super) const MAGIC: &[u8; 4] = b"k8s\0";
/// The schema that a CustomResourceDefinition holds.
pub(super) const SCHEMA: &str = "apiextensions-apiserver.pkg.apis.apiextensions.v1.JSONSchemaProps";

/// Finds the message of a kind. Its name ends with the group's first label, the version and the
/// kind.
pub(crate) fn of_kind(api_version: &str, kind: &str) -> Option<&'static Message> {
    if matches!(kind, "DeleteOptions" | "Status") {
        return message(&format!("apimachinery.pkg.apis.meta.v1.{kind}"));
    }
    let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
    let group = match group.split('.').next().unwrap_or_default() {
        "" => "core",
        known => known,
    };
    let tail = format!("{group}.{version}.{kind}");
    messages().find(|message| {
        message.name.strip_suffix(tail.as_str()).is_some_and(|head| head.ends_with('.'))
    })
}

/// Whether only the field's presence matters: the status subresource of a CRD is an empty message.
pub(super) fn is_marker(field: &MessageField) -> bool {
    field.kind == Type::Any && field.name == "status"
}
