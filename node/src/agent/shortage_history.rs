//! Compares the measurements of one shortage with its first, to find the pods and claims that
//! grow. Pure.
//!
//! An eviction leaves the data of a claim, and other pods should not be evicted for it. So the
//! delayed eviction spares a pod that uses no more than the claims of others hold: beside an
//! abandoned claim of 50 GiB, a pod with 20 GiB stays. A claim counts with only a tenth of its
//! content if a pod uses it, it fits its size, and it has not grown during the shortage.
//!
//! A pod or claim that fills the disk in one step, as with `fallocate`, shows no growth. Such a pod
//! stays if the claims of others protect it. Such a claim within its size protects only pods of up
//! to a tenth of its content.
use super::consumption::{Consumption, Measurement};
use super::pressure::Shortage;
use crate::limits::EVICTION_SHARE_MIN;
use crate::pod::eviction::{Consumer, Remedy, Scarcity};
use model::revision::Millis;
use std::collections::BTreeMap;

pub(super) struct ShortageHistory {
    since: Millis,
    available: u64,
    /// The first measurement of each pod by uid, and of each claim by the name of its volume.
    pods: BTreeMap<String, u64>,
    claims: BTreeMap<String, u64>,
}

impl ShortageHistory {
    pub(super) fn new(available: u64, now: Millis) -> Self {
        Self { since: now, available, pods: BTreeMap::new(), claims: BTreeMap::new() }
    }

    /// Remembers the pods and claims that are measured for the first time.
    pub(super) fn record(&mut self, measured: &Measurement) {
        self.pods.retain(|uid, _| measured.pods.contains_key(uid));
        self.claims.retain(|name, _| measured.claims.contains_key(name));
        for (uid, used) in &measured.pods {
            self.pods.entry(uid.clone()).or_insert(used.own);
        }
        for (name, content) in &measured.claims {
            self.claims.entry(name.clone()).or_insert(*content);
        }
    }

    pub(super) fn scarcity(&self, shortage: &Shortage, now: Millis) -> Scarcity {
        Scarcity {
            threshold: shortage.threshold,
            available: shortage.available,
            used: shortage.total.saturating_sub(shortage.available),
            lost: self.available.saturating_sub(shortage.available),
            lasted: now.since(self.since),
        }
    }

    /// Returns the pod's share, without its request and priority. An eviction frees nothing of a
    /// claim, but stops its growth. So a claim counts with what exceeds its size, or with what it
    /// has gained during the shortage.
    pub(super) fn consumer(&self, uid: &str, remedy: Remedy, measured: &Measurement) -> Consumer {
        let own = measured.pods.get(uid);
        let used = own.map_or(0, |own| own.own);
        let mut consumer = Consumer {
            uid: uid.to_owned(),
            used,
            growth: gain(&self.pods, uid, used),
            spared_up_to: 0,
            requested: 0,
            priority: 0,
            remedy,
        };

        for (name, &content) in &measured.claims {
            let growth = gain(&self.claims, name, content);
            if let Some(&size) = own.and_then(|own| own.claim_sizes.get(name)) {
                consumer.used += growth.max(content.saturating_sub(size));
                consumer.growth += growth;
                continue;
            }

            // A claim that is in use, fits its size and does not grow is an unlikely cause.
            let fits = |user: &Consumption| {
                user.claim_sizes.get(name).is_some_and(|size| content <= *size)
            };
            let is_suspect = growth > 0 || !measured.pods.values().any(fits);
            let counts_in_full = is_suspect && remedy == Remedy::Evict;
            consumer.spared_up_to +=
                if counts_in_full { content } else { content / EVICTION_SHARE_MIN };
        }
        consumer
    }
}

fn gain(first: &BTreeMap<String, u64>, key: &str, amount: u64) -> u64 {
    first.get(key).map_or(0, |first| amount.saturating_sub(*first))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::agent::pressure::Signal;
    use crate::pod::eviction::{Choice, choose};
    use std::time::Duration;

    /// Measures a disk of 10,000 twice, an hour apart. Its threshold is 100, and the pod `other`
    /// uses 2,000. The pod `writer` exists if the claim has a `size`.
    fn victim(size: Option<u64>, first: u64, second: u64) -> Option<String> {
        let measure = |content| {
            let other = Consumption { own: 2_000, ..Consumption::default() };
            let mut pods = BTreeMap::from([("other".to_owned(), other)]);
            if let Some(size) = size {
                let claim_sizes = [("volume".to_owned(), size)].into();
                pods.insert("writer".into(), Consumption { claim_sizes, ..Consumption::default() });
            }
            Measurement { pods, claims: [("volume".to_owned(), content)].into() }
        };
        let mut history = ShortageHistory::new(8_000 - first, Millis::EPOCH);
        history.record(&measure(first));
        let measured = measure(second);
        history.record(&measured);

        let shortage = Shortage {
            signal: Signal::NodeBytes,
            threshold: 100,
            available: 8_000 - second,
            total: 10_000,
            is_soft: false,
        };
        let scarcity = history.scarcity(&shortage, Millis::EPOCH + Duration::from_secs(3_601));
        let consumers: Vec<Consumer> = measured
            .pods
            .keys()
            .map(|uid| history.consumer(uid, Remedy::Evict, &measured))
            .collect();
        match choose(&consumers, &scarcity) {
            Choice::Remove(one) => Some(one.uid.clone()),
            Choice::Wait | Choice::Nobody => None,
        }
    }

    #[test]
    fn a_claim_that_fills_the_disk_costs_only_its_pod() {
        for (size, first, second, expected) in [
            (Some(10), 7_901, 7_901, Some("writer")),
            (Some(9_000), 7_901, 7_902, None),
            (Some(9_000), 7_901, 7_960, Some("writer")),
            // The writer is evicted or deleted, perhaps by an earlier agent.
            (None, 7_960, 7_960, None),
            // A claim at rest does not protect a pod of more than a tenth of its content.
            (Some(9_000), 7_990, 7_990, Some("other")),
        ] {
            assert_eq!(victim(size, first, second).as_deref(), expected, "{size:?} {second}");
        }
    }
}
