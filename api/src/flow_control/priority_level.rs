//! Divides a server's seats between the PriorityLevelConfigurations.
use crate::typed::flowcontrol_v1::PriorityLevelConfiguration;

/// The limits of one priority level on one server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The level's share of the seats.
    pub nominal: usize,
    /// How many of those other levels may borrow.
    pub lendable: usize,
    /// The most seats, with borrowed ones.
    pub upper: usize,
    /// Waiting requests of one flow; 0 if the level rejects instead.
    pub flow_queue: usize,
    /// Waiting requests of all flows.
    pub level_queue: usize,
}

impl Limits {
    /// The limits of `level` on a server with `seats` seats, whose levels have `all_shares`.
    #[must_use]
    pub fn of(level: PriorityLevelConfiguration<'_>, seats: usize, all_shares: usize) -> Self {
        let limited = level.spec().limited();
        let exempt = level.spec().exempt();
        let nominal = (seats * shares(level)).div_ceil(all_shares.max(1));
        let percent = |percent| (nominal * count(percent) + 50) / 100;
        let borrowable = limited.borrowing_limit_percent().map(|limit| percent(Some(limit)));
        let queuing = limited.limit_response().queuing();
        let length = count(queuing.queue_length_limit());
        Self {
            nominal,
            lendable: percent(limited.lendable_percent().or(exempt.lendable_percent()))
                .min(nominal),
            upper: nominal + borrowable.unwrap_or(seats),
            flow_queue: count(queuing.hand_size()) * length,
            level_queue: count(queuing.queues()) * length,
        }
    }

    /// The seats that the level never lends.
    #[must_use]
    pub fn lower(&self) -> usize {
        self.nominal - self.lendable
    }
}

/// The `nominalConcurrencyShares` of a limited or an exempt level.
#[must_use]
pub fn shares(level: PriorityLevelConfiguration<'_>) -> usize {
    let limited = level.spec().limited();
    let exempt = level.spec().exempt();
    count(limited.nominal_concurrency_shares().or(exempt.nominal_concurrency_shares()))
}

/// The fields have 32 bits, so the product of two does not overflow.
fn count(field: Option<i64>) -> usize {
    field.and_then(|number| u32::try_from(number).ok()).map_or(0, |number| number as usize)
}
