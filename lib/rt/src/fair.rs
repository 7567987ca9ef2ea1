//! Shares a fixed number of slots, such as connections or requests, between holders, such as
//! addresses or users (max-min fairness). One holder may use all slots while nobody else needs one.
//!
//! When all slots are taken, a new slot replaces one of the largest holder:
//!
//! 1. The slot that has been idle for the longest time, even if the newcomer is that holder.
//! 2. If none is idle, the slot that has been busy for the longest time, but only if the newcomer
//!    has at least two slots fewer. So equal holders do not end each other's work.
//!
//! Otherwise the newcomer is refused. The result depends only on the order of the calls, and each
//! call takes logarithmic time.
use parking_lot::{Mutex, MutexGuard};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::sync::Notify;

/// The holder that stands for a client's address: an IPv4 address, or the /64 of an IPv6 address,
/// because one machine can choose any address in it.
#[must_use]
pub fn address_holder(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() & (u128::MAX << 64)).into(),
        address @ IpAddr::V4(_) => address,
    }
}

/// A fixed number of slots for holders of type `K`. Clones share the slots.
#[derive(Clone)]
pub struct Slots<K = IpAddr>(Arc<Mutex<Table<K>>>);

impl<K: Ord + Clone> Slots<K> {
    /// Creates `capacity` free slots.
    #[must_use]
    pub fn new(capacity: usize) -> Self {
        Self(Arc::new(Mutex::new(Table {
            capacity,
            sequence: 0,
            bytes: 0,
            entries: BTreeMap::new(),
            holders: BTreeMap::new(),
            ranking: BTreeMap::new(),
        })))
    }

    /// Takes a slot that is idle except during `Slot::busy`, as for a connection. Returns `None` if
    /// all slots are taken and `holder` already has its share.
    #[must_use]
    pub fn acquire(&self, holder: K) -> Option<Slot<K>> {
        self.insert(holder, 0, Standing::Confirmed)
    }

    /// As `acquire`, for a slot that counts as idle, whatever its uses, until `Slot::reassign`.
    /// Several clients can have one address, and none may keep the others from identifying
    /// themselves.
    #[must_use]
    pub fn acquire_provisional(&self, holder: K) -> Option<Slot<K>> {
        self.insert(holder, 0, Standing::Provisional)
    }

    /// As `acquire`, for a slot that is never idle, as for a request.
    #[must_use]
    pub fn acquire_busy(&self, holder: K) -> Option<Slot<K>> {
        self.insert(holder, 1, Standing::Confirmed)
    }

    /// The number of slots that are taken. An evicted slot does not count.
    #[must_use]
    pub fn taken(&self) -> usize {
        self.table().entries.len()
    }

    fn insert(&self, holder: K, uses: usize, standing: Standing) -> Option<Slot<K>> {
        let mut table = self.table();
        let mut evicted = None;
        if table.entries.len() >= table.capacity {
            let id = table.victim(&holder)?;
            evicted = table.remove(id);
        }

        let id = table.next_sequence();
        let eviction = Arc::new(Eviction::default());
        table.insert(
            id,
            Entry { holder, uses, standing, bytes: 0, since: id, eviction: eviction.clone() },
        );
        drop(table);

        if let Some(entry) = evicted {
            entry.eviction.signal();
        }
        Some(Slot(Arc::new(Lease { slots: self.clone(), id, eviction })))
    }

    /// Evicts every slot that is taken now.
    pub fn evict_all(&self) {
        let mut table = self.table();
        let ids: Vec<u64> = table.entries.keys().copied().collect();
        let evicted: Vec<_> = ids.into_iter().filter_map(|id| table.remove(id)).collect();
        drop(table);

        for entry in evicted {
            entry.eviction.signal();
        }
    }

    fn table(&self) -> MutexGuard<'_, Table<K>> {
        self.0.lock()
    }
}

/// One slot. It becomes free when it is evicted, or when its last clone and its last `Busy` are
/// dropped. The task that uses it must end on eviction: see `run` and `evicted`.
#[derive(Clone)]
pub struct Slot<K: Ord + Clone = IpAddr>(Arc<Lease<K>>);

impl<K: Ord + Clone> Slot<K> {
    /// Runs `work`. Returns `None`, and drops `work`, if the slot is evicted first.
    pub async fn run<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let evicted = async {
            self.evicted().await;
            None
        };
        crate::race(async { Some(work.await) }, evicted).await
    }

    /// Returns when the slot has been given to another holder.
    pub async fn evicted(&self) {
        // A `Notified` receives `notify_waiters` from its creation, so no eviction is missed.
        let notified = self.0.eviction.notify.notified();
        if !self.is_evicted() {
            notified.await;
        }
    }

    /// Whether the slot has been given to another holder.
    #[must_use]
    pub fn is_evicted(&self) -> bool {
        self.0.eviction.happened.load(Ordering::Acquire)
    }

    /// Counts the slot for another holder, such as the user that a connection turns out to have.
    pub fn reassign(&self, holder: K) {
        let mut table = self.0.slots.table();
        let is_same =
            |entry: &Entry<K>| entry.holder == holder && entry.standing == Standing::Confirmed;
        if table.entries.get(&self.0.id).is_some_and(is_same) {
            return;
        }
        if let Some(entry) = table.remove(self.0.id) {
            table.insert(self.0.id, Entry { holder, standing: Standing::Confirmed, ..entry });
        }
    }

    /// Counts `bytes` for the slot until the result is dropped. While all slots together have more
    /// than `bytes_max`, the holder with the most bytes loses its largest slots.
    #[must_use]
    pub fn charge(&self, bytes: usize, bytes_max: usize) -> Charge<K> {
        let mut table = self.0.slots.table();
        table.change_bytes(self.0.id, |before| before + bytes);
        if table.bytes > bytes_max {
            // The search takes linear time, so it frees more than is needed.
            table.evict_down_to(bytes_max - bytes_max / 8);
        }
        Charge { slots: self.0.slots.clone(), id: self.0.id, bytes }
    }

    /// Marks the slot as busy until the result is dropped. Several uses may overlap.
    #[must_use]
    pub fn busy(&self) -> Busy<K> {
        self.0.slots.table().change_uses(self.0.id, |uses| uses + 1);
        Busy(self.clone())
    }
}

/// Keeps a slot taken and busy until it is dropped.
pub struct Busy<K: Ord + Clone = IpAddr>(Slot<K>);

impl<K: Ord + Clone> Drop for Busy<K> {
    fn drop(&mut self) {
        let lease = &self.0.0;
        lease.slots.table().change_uses(lease.id, |uses| uses - 1);
    }
}

/// Bytes that count for a slot until this is dropped.
pub struct Charge<K: Ord + Clone> {
    slots: Slots<K>,
    id: u64,
    bytes: usize,
}

impl<K: Ord + Clone> Drop for Charge<K> {
    fn drop(&mut self) {
        self.slots.table().change_bytes(self.id, |before| before - self.bytes);
    }
}

struct Lease<K: Ord + Clone> {
    slots: Slots<K>,
    id: u64,
    eviction: Arc<Eviction>,
}

impl<K: Ord + Clone> Drop for Lease<K> {
    fn drop(&mut self) {
        self.slots.table().remove(self.id);
    }
}

#[derive(Default)]
struct Eviction {
    happened: AtomicBool,
    notify: Notify,
}

impl Eviction {
    fn signal(&self) {
        self.happened.store(true, Ordering::Release);
        self.notify.notify_waiters();
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Standing {
    Provisional,
    Confirmed,
}

struct Entry<K> {
    holder: K,
    /// The slot is idle while this is zero.
    uses: usize,
    standing: Standing,
    /// The sum of the slot's charges.
    bytes: usize,
    /// The sequence number at which the slot last became idle or busy.
    since: u64,
    eviction: Arc<Eviction>,
}

impl<K> Entry<K> {
    fn position(&self) -> Position {
        Position { busy: self.uses > 0 && self.standing == Standing::Confirmed, since: self.since }
    }
}

/// Sorts slots in the order of their eviction.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Position {
    busy: bool,
    since: u64,
}

/// Sorts holders in the order in which they lose a slot: by their size, then by their first slot.
type Rank = (Reverse<usize>, Position);

struct Table<K> {
    capacity: usize,
    sequence: u64,
    /// The sum of `Entry::bytes`.
    bytes: usize,
    /// The slots by id.
    entries: BTreeMap<u64, Entry<K>>,
    /// The ids of each holder's slots. A holder without slots is absent.
    holders: BTreeMap<K, BTreeMap<Position, u64>>,
    /// The id of each holder's first slot.
    ranking: BTreeMap<Rank, u64>,
}

impl<K: Ord + Clone> Table<K> {
    fn next_sequence(&mut self) -> u64 {
        self.sequence += 1;
        self.sequence
    }

    /// The id of the slot that `newcomer` may take.
    fn victim(&self, newcomer: &K) -> Option<u64> {
        let (&(Reverse(largest), position), &id) = self.ranking.first_key_value()?;
        let own = self.holders.get(newcomer);
        let held = own.map_or(0, BTreeMap::len);
        if held == largest {
            let (position, id) = own?.first_key_value()?;
            return (!position.busy).then_some(*id);
        }
        (!position.busy || held + 1 < largest).then_some(id)
    }

    fn insert(&mut self, id: u64, entry: Entry<K>) {
        self.change_holder(&entry.holder, |slots| {
            slots.insert(entry.position(), id);
        });
        self.bytes += entry.bytes;
        self.entries.insert(id, entry);
    }

    fn remove(&mut self, id: u64) -> Option<Entry<K>> {
        let entry = self.entries.remove(&id)?;
        self.bytes -= entry.bytes;
        self.change_holder(&entry.holder, |slots| {
            slots.remove(&entry.position());
        });
        Some(entry)
    }

    fn change_bytes(&mut self, id: u64, change: impl Fn(usize) -> usize) {
        if let Some(entry) = self.entries.get_mut(&id) {
            entry.bytes = change(entry.bytes);
            self.bytes = change(self.bytes);
        }
    }

    fn evict_down_to(&mut self, bytes_max: usize) {
        // A slot's rank is what its holder has without its larger slots.
        let mut ranked = Vec::new();
        for ids in self.holders.values() {
            let mut slots: Vec<_> = ids.values().map(|id| (self.entries[id].bytes, *id)).collect();
            slots.sort_unstable();
            let mut held = 0;
            for (bytes, id) in slots {
                held += bytes;
                ranked.push((held, id));
            }
        }
        ranked.sort_unstable();
        while self.bytes > bytes_max
            && let Some(entry) = ranked.pop().and_then(|(_, id)| self.remove(id))
        {
            entry.eviction.signal();
        }
    }

    /// Does nothing for an evicted slot.
    fn change_uses(&mut self, id: u64, change: fn(usize) -> usize) {
        let now = self.next_sequence();
        let Some(entry) = self.entries.get_mut(&id) else { return };
        let before = entry.position();
        entry.uses = change(entry.uses);
        if entry.position() == before {
            return;
        }

        entry.since = now;
        let holder = entry.holder.clone();
        let after = entry.position();
        self.change_holder(&holder, |slots| {
            slots.remove(&before);
            slots.insert(after, id);
        });
    }

    /// Changes the slots of `holder`, and updates its rank.
    fn change_holder(&mut self, holder: &K, change: impl FnOnce(&mut BTreeMap<Position, u64>)) {
        let slots = self.holders.entry(holder.clone()).or_default();
        if let Some((first, _)) = slots.first_key_value() {
            self.ranking.remove(&(Reverse(slots.len()), *first));
        }
        change(slots);
        if let Some((first, id)) = slots.first_key_value() {
            self.ranking.insert((Reverse(slots.len()), *first), *id);
        } else {
            self.holders.remove(holder);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn an_ipv6_network_is_one_holder_and_a_mapped_address_is_ipv4() {
        let holder = |text: &str| address_holder(text.parse().expect("an address")).to_string();
        assert_eq!(holder("2001:db8:0:1:a:b:c:d"), "2001:db8:0:1::");
        assert_eq!(holder("::ffff:192.0.2.7"), "192.0.2.7");
        assert_eq!(holder("192.0.2.7"), "192.0.2.7");
    }

    #[tokio::test]
    async fn eviction_ends_the_task_of_the_slot() {
        let slots = Slots::new(1);
        let first = slots.acquire("a").expect("a free slot");
        let task =
            crate::spawn("holder", async move { first.run(std::future::pending::<()>()).await });
        tokio::task::yield_now().await;

        let second = slots.acquire("b").expect("replaces the idle slot");
        assert_eq!(task.await.expect("no panic"), None);
        assert_eq!(second.run(async { 7 }).await, Some(7));
        assert_eq!(slots.taken(), 1);
    }

    #[test]
    fn a_provisional_slot_is_idle_until_it_is_reassigned() {
        let slots = Slots::new(1);
        let first = slots.acquire_provisional("address").expect("a free slot");
        let _request = first.busy();
        let second = slots.acquire_provisional("address").expect("replaces the first");
        assert!(first.is_evicted());

        let _request = second.busy();
        second.reassign("user");
        assert!(slots.acquire_provisional("address").is_none());
    }

    /// A slot, and what the test knows about it.
    struct Held {
        holder: u8,
        slot: Slot<u8>,
        uses: Vec<Busy<u8>>,
        since: usize,
    }

    /// The index of the slot that the rules of the module evict, found without any index.
    fn expected_victim(held: &[Held], newcomer: u8) -> Option<usize> {
        let size = |holder| held.iter().filter(|slot| slot.holder == holder).count();
        let (index, slot) = held.iter().enumerate().min_by_key(|(_, slot)| {
            (Reverse(size(slot.holder)), slot.holder != newcomer, !slot.uses.is_empty(), slot.since)
        })?;
        (slot.uses.is_empty() || size(newcomer) + 2 <= size(slot.holder)).then_some(index)
    }

    proptest! {
        #[test]
        fn every_sequence_of_calls_follows_the_rules(
            capacity in 0..9_usize,
            steps in prop::collection::vec((0..8_u8, 0..4_u8, 0..9_usize), 0..80),
        ) {
            let slots = Slots::new(capacity);
            let mut held: Vec<Held> = Vec::new();
            for (now, (action, holder, index)) in steps.into_iter().enumerate() {
                match (action, held.get_mut(index)) {
                    (0, Some(_)) => drop(held.remove(index)),
                    (1 | 2, Some(slot)) => {
                        slot.uses.push(slot.slot.busy());
                        if slot.uses.len() == 1 {
                            slot.since = now;
                        }
                    }
                    (3, Some(slot)) => {
                        if slot.uses.pop().is_some() && slot.uses.is_empty() {
                            slot.since = now;
                        }
                    }
                    (4, Some(slot)) => {
                        slot.slot.reassign(holder);
                        slot.holder = holder;
                    }
                    _ => {
                        let full = held.len() == capacity;
                        let victim = if full { expected_victim(&held, holder) } else { None };
                        let slot = slots.acquire(holder);
                        prop_assert_eq!(slot.is_some(), !full || victim.is_some());
                        if let Some(victim) = victim {
                            prop_assert!(held.remove(victim).slot.is_evicted());
                        }
                        let new = |slot| Held { holder, slot, uses: vec![], since: now };
                        held.extend(slot.map(new));
                    }
                }
                prop_assert!(held.iter().all(|slot| !slot.slot.is_evicted()));
                prop_assert_eq!(slots.taken(), held.len());
            }

            drop(held);
            let table = slots.table();
            prop_assert!(table.holders.is_empty() && table.ranking.is_empty());
        }

        #[test]
        fn holders_that_want_every_slot_get_equal_shares(
            capacity in 1..40_usize,
            holders in 1..6_usize,
        ) {
            let slots = Slots::new(capacity);
            let mut held = vec![Vec::new(); holders];
            for holder in (0..holders).chain(0..holders) {
                held[holder].extend(std::iter::from_fn(|| slots.acquire_busy(holder)));
            }
            for slots in held {
                let share = slots.iter().filter(|slot| !slot.is_evicted()).count();
                prop_assert!((capacity / holders..=capacity.div_ceil(holders)).contains(&share));
            }
        }
    }

    #[test]
    fn the_holder_with_the_most_bytes_loses_a_slot() {
        let slots = Slots::new(9);
        let taken = ["a", "b", "b"].map(|holder| slots.acquire(holder).expect("it is free"));
        drop(taken[0].charge(100, 100));
        let charges = [(1, 35), (2, 30), (0, 40)].map(|(at, bytes)| taken[at].charge(bytes, 100));
        assert_eq!(taken.each_ref().map(Slot::is_evicted), [false, true, false]);
        drop(charges);
        assert_eq!(slots.table().bytes, 0);
    }
}
