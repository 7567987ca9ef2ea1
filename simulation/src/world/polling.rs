//! Waits in simulated time for a condition.
use crate::world::clock::{Timed, task_time};
use std::time::Duration;

pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The pause between polls grows to this part of the time for which an error has stayed the same.
/// Otherwise a run that never converges would spend most of its CPU time on that check.
const PAUSE_PARTS: u32 = 20;

/// Polls until the check passes. Returns its last error after `limit`.
pub(crate) async fn until(
    limit: Duration,
    check: impl Fn() -> Result<(), String>,
) -> Result<(), String> {
    until_timed(limit, check).await.map_err(|error| error.value)
}

/// Like [`until`]. The error has the time since which every poll has returned it.
pub(crate) async fn until_timed(
    limit: Duration,
    check: impl Fn() -> Result<(), String>,
) -> Result<(), Timed<String>> {
    let end = rt::now().after(limit);
    let Err(mut lasting) = check().map_err(Timed::now) else { return Ok(()) };
    while rt::now() < end {
        let lasted = Duration::from_nanos(task_time() - lasting.time);
        rt::sleep((lasted / PAUSE_PARTS).min(end.since(rt::now())).max(POLL_INTERVAL)).await;
        let Err(error) = check() else { return Ok(()) };
        if error != lasting.value {
            lasting = Timed::now(error);
        }
    }
    Err(lasting)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::world::trace::Node;
    use crate::world::{Order, World};

    #[test]
    fn an_error_dates_from_its_last_interruption() {
        const SECOND: u64 = 1_000_000_000;
        let world = World::new(1, Order::Fifo);
        let (sender, mut result) = tokio::sync::oneshot::channel();
        world.spawn_on(Node::default(), "poll", async move {
            let check = || Err(if task_time() / SECOND == 2 { "other" } else { "final" }.into());
            let result = until_timed(Duration::from_secs(9), check).await;
            sender.send(result).expect("the test waits");
        });
        world.run(20 * SECOND, |_| false);
        let error = result.try_recv().expect("the wait has ended").expect_err("no poll passes");
        assert_eq!((error.time / SECOND, error.value.as_str()), (3, "final"));
    }
}
