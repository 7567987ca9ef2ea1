//! Secrets of join tokens (`control/src/tokens.rs`) are written by the cluster alone: whoever could write them could make a used token
//! good again. Clients may delete them, which ends the token, and set labels and annotations.
use crate::request::resource::ResourceRequest;
use crate::write::metadata;
use api::reserved_names::{JOIN_TOKEN_HASH, JOIN_TOKEN_PREFIX};
use api::status::{Cause, Status};
use serde_json::Value;

/// # Errors
/// 422 for a Secret that would make a join token, or change what is kept of one.
pub fn unchanged(call: &ResourceRequest, old: &Value, new: &Value) -> Result<(), Status> {
    if !changes(old, new) {
        return Ok(());
    }
    let message = "Forbidden: only the cluster writes its join tokens; `rutter token` makes one".into();
    let cause = Cause { reason: "FieldValueForbidden", message, field: "data".into() };
    Err(metadata::invalid(&call.kind, metadata::text(new, "name"), vec![cause]))
}

/// Whether `new` in the place of `old` makes a join token or changes one. `old` is null for a new Secret.
fn changes(old: &Value, new: &Value) -> bool {
    let kept = |secret: &Value| secret["data"].get(JOIN_TOKEN_HASH).is_some();
    metadata::text(new, "namespace") == "kube-system"
        && metadata::text(new, "name").starts_with(JOIN_TOKEN_PREFIX)
        && (kept(old) || kept(new))
        && old["data"] != new["data"]
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_used_token_stays_used() {
        let secret = |namespace: &str, label: &str, data: Value| json!({"metadata": {"namespace": namespace, "name": "bootstrap-token-abcdef", "labels": {"a": label}}, "data": data});
        let used = secret("kube-system", "1", json!({"secret-hash": "aGFzaA==", "used-by": "bTI="}));
        let unused = secret("kube-system", "1", json!({"secret-hash": "aGFzaA=="}));
        assert!(changes(&used, &unused) && changes(&Value::Null, &unused), "it would be good again");
        assert!(changes(&used, &secret("kube-system", "1", json!({}))));
        assert!(!changes(&used, &secret("kube-system", "2", used["data"].clone())));
        for free in
            [secret("kube-system", "1", json!({"token-secret": "eA=="})), secret("a", "1", unused["data"].clone())]
        {
            assert!(!changes(&Value::Null, &free), "{free}");
        }
    }
}
