//! Only the cluster writes the Secrets of join tokens: a client that could write them could make a
//! used token valid again. Clients may set their labels and annotations, and delete them, which
//! revokes the token.
use crate::unstructured::text;
use model::reserved_names::{JOIN_TOKEN_HASH, JOIN_TOKEN_PREFIX};
use serde_json::Value;

/// Whether replacing `old` with `new` creates or changes a join token. `old` is null for a new
/// Secret.
pub(super) fn changes(old: &Value, new: &Value) -> bool {
    let has_hash = |secret: &Value| secret["data"].get(JOIN_TOKEN_HASH).is_some();
    text(&new["metadata"], "namespace") == "kube-system"
        && text(&new["metadata"], "name").starts_with(JOIN_TOKEN_PREFIX)
        && (has_hash(old) || has_hash(new))
        && old["data"] != new["data"]
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_used_token_stays_used() {
        let secret = |namespace: &str, label: &str, data: Value| {
            json!({
                "metadata": {
                    "namespace": namespace, "name": "bootstrap-token-abcdef",
                    "labels": {"a": label},
                },
                "data": data,
            })
        };
        let used =
            secret("kube-system", "1", json!({"secret-hash": "aGFzaA==", "used-by": "bTI="}));
        let unused = secret("kube-system", "1", json!({"secret-hash": "aGFzaA=="}));
        assert!(
            changes(&used, &unused) && changes(&Value::Null, &unused),
            "the token would be valid again"
        );
        assert!(changes(&used, &secret("kube-system", "1", json!({}))));
        assert!(!changes(&used, &secret("kube-system", "2", used["data"].clone())));
        for free in [
            secret("kube-system", "1", json!({"token-secret": "eA=="})),
            secret("a", "1", unused["data"].clone()),
        ] {
            assert!(!changes(&Value::Null, &free), "{free}");
        }
    }
}
