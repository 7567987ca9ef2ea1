//! The taints of a lost node, which is any node that is not ready.
use api::typed::ConditionStatus;
use api::typed::TaintEffect::NoExecute;
use api::typed::core_v1::{Node, NodeCondition, Taint};
use model::object::{Object, raw};
use model::revision::Millis;

pub(super) const NOT_READY: &str = "node.kubernetes.io/not-ready";
pub(super) const UNREACHABLE: &str = "node.kubernetes.io/unreachable";

/// A node's condition `Ready`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct NodeReadiness {
    /// The key of the taints that the node deserves, or `None` if it is ready.
    pub(super) taint_key: Option<&'static str>,
    /// The condition's `lastTransitionTime`.
    pub(super) since: Option<Millis>,
}

impl NodeReadiness {
    /// Reads the condition without decoding the node, because some callers read all nodes.
    pub(super) fn of(node: &Object) -> Self {
        let fields = NodeCondition::FIELD;
        let conditions = raw::get(&node.bytes, &Node::FIELD.status().conditions());
        let ready = raw::items(conditions.unwrap_or_default())
            .find(|condition| plain_string(condition, &fields.r#type()) == Some("Ready"));
        let Some(ready) = ready else { return Self { taint_key: Some(NOT_READY), since: None } };

        let taint_key = match plain_string(ready, &fields.status()).map(ConditionStatus::parse) {
            Some(ConditionStatus::True) => None,
            Some(ConditionStatus::Unknown) => Some(UNREACHABLE),
            _ => Some(NOT_READY),
        };
        let since = plain_string(ready, &fields.last_transition_time()).and_then(Millis::parse);
        Self { taint_key, since }
    }

    pub(super) fn is_ready(self) -> bool {
        self.taint_key.is_none()
    }
}

/// Whether the taint says that its node is not ready or unreachable.
pub(super) fn is_lost(taint: Taint<'_>) -> bool {
    matches!(taint.key(), NOT_READY | UNREACHABLE)
}

/// Whether the taint evicts pods because its node is lost.
pub(super) fn is_eviction_taint(taint: Taint<'_>) -> bool {
    is_lost(taint) && taint.effect() == NoExecute
}

/// Returns when the node got its eviction taint, or `None` if it has none. A taint that has no
/// timestamp yet counts as old.
pub(super) fn eviction_taint_added(node: &Object) -> Option<Millis> {
    let field = Node::FIELD.spec().taints();
    if !node.mentions(&field, NoExecute.as_str()) {
        return None;
    }
    let taints = field.decode(node);
    let taint =
        taints.as_array()?.iter().map(Taint::new).find(|taint| is_eviction_taint(*taint))?;
    Some(taint.time_added().millis().unwrap_or(Millis::EPOCH))
}

/// Returns the string at `path` as it is encoded, so it suits only values without escapes.
fn plain_string<'a>(json: &'a [u8], path: &[&str]) -> Option<&'a str> {
    // Stored JSON is always UTF-8.
    let quoted = str::from_utf8(raw::get(json, path)?).ok()?;
    quoted.strip_prefix('"')?.strip_suffix('"')
}
