//! Limits of frames and of batches.

/// Bytes of one frame. It must fit a log entry (16 MiB at most) and the enclosing message.
pub const FRAME_BYTES_MAX: usize = 24 * 1024 * 1024;
/// Messages are compressed together until they have this many bytes.
pub(crate) const BATCH_BYTES: usize = 64 * 1024;
/// Messages with fewer bytes fit into one packet, and are not compressed.
pub(crate) const BATCH_BYTES_MIN: usize = 1_024;

/// How long a node tries to connect to the member that `ToNode::Move` names.
pub const MOVE_MAX: std::time::Duration = std::time::Duration::from_millis(1_500);
