//! Size and depth limits of the API. Input that exceeds a limit gets an error and never causes a
//! panic.

/// Bytes of one object as JSON; etcd's default request limit, which stock clients expect, is 1.5
/// MiB.
pub const OBJECT_BYTES_MAX: usize = 1_536 * 1024;
/// One of four steps above `OBJECT_BYTES_MAX`. The first is for an administrator's changes. The
/// others are for an object that is being deleted: for any client, for controllers and nodes, and
/// for an administrator. So no writer can use up the space that its removal needs.
pub const OBJECT_RESERVE_BYTES: usize = 16 * 1024;
/// Bytes of an object with the whole reserve.
pub const STORED_OBJECT_BYTES_MAX: usize = OBJECT_BYTES_MAX + 4 * OBJECT_RESERVE_BYTES;
/// Bytes to which a node may grow its Node. The rest is for taints and conditions.
pub const OWN_NODE_BYTES_MAX: usize = 512 * 1024;
/// Bytes of one request body.
pub const REQUEST_BYTES_MAX: usize = 3 * 1024 * 1024;
/// Pod affinity terms, anti-affinity terms and topology spread constraints of one pod, together.
/// The scheduler's work grows with the square of this number. Kubernetes has no limit.
pub const POD_TOPOLOGY_RULES_MAX: usize = 64;
/// Writes in one command (one atomic change).
pub const COMMAND_WRITES_MAX: usize = 4_096;
/// Commands in one entry of the log.
pub const ENTRY_COMMANDS_MAX: usize = 4_096;
/// Bytes of one entry of the log.
pub const ENTRY_BYTES_MAX: usize = 16 * 1024 * 1024;
/// The minimum number of command outcomes kept, so that a retry returns the first outcome.
pub const OUTCOMES_KEPT: usize = 65_536;
/// How long further outcomes are kept, measured by log timestamps.
pub const OUTCOMES_KEPT_MS: u64 = 5 * 60 * 1_000;
/// The maximum number of outcomes kept.
pub const OUTCOMES_MAX: usize = 1_048_576;
/// Objects must nest less deeply than this. Values are processed recursively on stacks of 2 MiB.
/// Kubernetes' decoder allows 10,000 levels.
pub const JSON_DEPTH_MAX: usize = 512;
/// The memory of one decoded document from a client or another server, by the estimate of
/// `json::memory`. A CustomResourceDefinition of the largest size that has only short field names
/// and no descriptions needs about three quarters of this. It is about 100,000 objects with fields,
/// or a million other values.
pub const DECODED_DOCUMENT_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Nesting of a YAML body.
pub const YAML_DEPTH_MAX: usize = 128;
/// Nesting of a protobuf body.
pub const PROTOBUF_DEPTH_MAX: usize = 128;
/// Operations in one JSON patch, as in Kubernetes' `maxJSONPatchOperations`.
pub const PATCH_OPERATIONS_MAX: usize = 10_000;
/// The total number of values that one JSON patch may add, copy or move. Its copies may also have
/// at most the bytes of one object.
pub const PATCH_VALUES_MAX: usize = 10_000_000;
/// Unknown and duplicate fields reported for one body, as in Kubernetes' strict decoder.
pub const STRICT_ERRORS_MAX: usize = 100;
/// Validation errors reported for one object.
pub const FIELD_ERRORS_MAX: usize = 1_000;
/// Bytes of the field path in an error.
pub const FIELD_PATH_BYTES_MAX: usize = 4_096;
/// Bytes of a name (RFC 1123 subdomain).
pub const NAME_BYTES_MAX: usize = 253;
/// Values decoded from one protobuf body. Two bytes of input can create an object.
pub const PROTOBUF_VALUES_MAX: usize = 500_000;
/// Items `{}` in the lists of a built-in object. With its defaults, each may need 2 KiB of memory.
pub const EMPTY_ITEMS_MAX: usize = 10_000;
/// Nodes of one YAML body, with its aliases expanded.
pub const YAML_NODES_MAX: usize = 250_000;
/// The nodes that the aliases of one YAML body repeat. Nested aliases expand exponentially.
pub const YAML_ALIAS_NODES_MAX: usize = 10_000;
/// The nodes of one document of a user's own file, such as a list of 10,000 Deployments. Until they
/// are counted, each needs 16 bytes.
pub const YAML_FILE_NODES_MAX: usize = 2_000_000;
/// The nodes that the aliases of such a document repeat. Kubernetes allows up to 1,200,000.
pub const YAML_FILE_ALIAS_NODES_MAX: usize = 1_250_000;
/// The anchors of one YAML document. Each needs about 150 bytes.
pub const YAML_ANCHORS_MAX: usize = 100_000;
/// The `%TAG` directives of one YAML document, whose cost is quadratic.
pub const YAML_DIRECTIVES_MAX: usize = 100;
/// The forms in one YAML document that Go's parser accepts, and that the library must be given
/// with a marker. Each makes the text up to five bytes longer.
pub const YAML_MARKERS_MAX: usize = 1_000_000;
/// The text of one YAML value, with the comments before it. The parser collects a value whole, and
/// this is four times what an object can store.
pub const YAML_VALUE_BYTES_MAX: usize = 2 * REQUEST_BYTES_MAX;
/// The documents of one file. Each costs time and memory, even if it is empty.
pub const FILE_DOCUMENTS_MAX: usize = 250_000;
/// The memory of all manifests that are read together, unless the caller sets a limit.
pub const MANIFESTS_MEMORY_BYTES_MAX: usize = 1024 * 1024 * 1024;
/// With its aliases expanded, the scalars of a YAML body may have this many times its bytes.
pub const YAML_EXPANSION_MAX: usize = 32;
/// Comparisons of short strings in one escalation check. That check asks whether the author of a
/// role or a binding has its permissions. The verbs `escalate` and `bind` skip it.
pub const RULE_COMPARISONS_MAX: usize = 4_000_000;
/// That check ends when the missing permissions have this many bytes.
pub const MISSING_RULES_BYTES_MAX: usize = 256 * 1024;
/// Parts into which an RBAC rule is split for comparison. A larger rule is compared whole.
pub const RULE_PARTS_MAX: usize = 16_384;
