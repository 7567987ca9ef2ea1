//! The agent's monotonic clock. Every `now` and every deadline of the agent is a time of this
//! clock, so a wrong wall clock changes only the timestamps that the agent reports.
use crate::pod::timestamps::WallOffset;
use model::revision::Millis;
use std::time::Duration;

/// The time at which the process starts. It is a hundred years after zero, because earlier events,
/// such as the start of a container under the previous agent, also need a time.
const START: Millis = Millis(100 * 365 * 24 * 3_600 * 1_000);

pub(super) fn now() -> Millis {
    START + Duration::from_nanos(rt::now().0)
}

pub(super) fn wall_offset() -> WallOffset {
    WallOffset(rt::wall().0.wrapping_sub(now().0).cast_signed())
}
