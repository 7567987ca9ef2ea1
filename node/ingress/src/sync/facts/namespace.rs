//! The facts of one namespace, and the Events that they need. Pure.
use super::gauge::Gauge;
use crate::limits::FACT_RENEW_AFTER;
use api::facts::{FactKind, FactReading, FactRecord, FactTracker, IngressFact};
use api::typed::core_v1::Event;
use model::revision::Millis;
use serde_json::Value;
use std::collections::BTreeMap;

/// The kind of a fact, and the name of its Secret or Service.
pub(super) type FactKey = (FactKind, String);

#[derive(Default)]
pub(super) struct NamespaceFacts(pub(super) BTreeMap<FactKey, FollowedFact>);

pub(super) struct FollowedFact {
    /// The kind and metadata of the Ingress that gets the Events.
    pub(super) ingress: Value,
    pub(super) gauge: Gauge,
    tracker: FactTracker,
    /// The content and the time of the newest Event.
    stored: Option<(FactRecord, Millis)>,
    /// The tracker's text is from an Event. A tenant may have written it, so it is never repeated
    /// under the proxy's account.
    is_adopted: bool,
}

impl NamespaceFacts {
    /// Takes all Events that proxies have written in the namespace. The newest Event of a fact
    /// replaces this proxy's own opinion, unless this proxy knew it already.
    pub(super) fn adopt(&mut self, events: impl Iterator<Item = Value>) {
        let mut newest = BTreeMap::new();
        for event in events {
            let event = Event::new(&event);
            let Some(fact) = IngressFact::of_event(event) else { continue };
            // The API server gives every object a numeric version.
            let Ok(revision) = event.metadata().resource_version().parse::<u64>() else { continue };
            let written = event.last_timestamp().millis().unwrap_or(fact.record.since);
            let key = (fact.record.kind, fact.subject);
            if newest.get(&key).is_none_or(|(known, _)| *known < revision) {
                newest.insert(key, (revision, (fact.record, written)));
            }
        }

        for (key, fact) in &mut self.0 {
            let stored = newest.remove(key).map(|(_, stored)| stored);
            if let Some((record, _)) = &stored
                && fact.stored.as_ref().is_none_or(|(known, _)| known != record)
            {
                fact.tracker.adopt(record.clone());
                fact.is_adopted = true;
                if let (Gauge::Trend(trend), true) = (&mut fact.gauge, record.holds) {
                    trend.resume(record.since);
                }
            }
            fact.stored = stored;
        }
    }
}

impl FollowedFact {
    pub(super) fn new(kind: FactKind, ingress: Value, gauge: Gauge) -> Self {
        Self { ingress, gauge, tracker: FactTracker::new(kind), stored: None, is_adopted: false }
    }

    /// Reads the gauge, and returns the Event that must be created now, if there is one.
    pub(super) fn check(&mut self, key: &FactKey, now: rt::Instant, wall: Millis) -> Option<Value> {
        let (kind, subject) = key;
        let reading = self.gauge.read(*kind, subject, now, wall);
        let measured = match &reading {
            FactReading::High { predicate, .. } | FactReading::HighSince { predicate, .. } => {
                Some(predicate.clone())
            }
            _ => None,
        };
        if self.tracker.observe(reading, wall) && measured.is_some() {
            self.is_adopted = false;
        }

        let record = self.tracker.record()?;
        let is_due = match &self.stored {
            Some((stored, _)) if stored != record => true,
            Some((_, written)) => record.holds && wall.since(*written) >= FACT_RENEW_AFTER,
            // The end of a fact is not written again when its Event has expired.
            None => record.holds,
        };
        if !is_due {
            return None;
        }

        let mut record = record.clone();
        if self.is_adopted {
            // An adopted fact is renewed only by a proxy that measures it too.
            record.predicate = if record.holds { measured? } else { describe_end(*kind, subject) };
        }
        let fact = IngressFact { subject: subject.clone(), record };
        Some(fact.to_event(&self.ingress, wall))
    }

    /// Records that the Event of the last `check` was created.
    pub(super) fn confirm(&mut self, wall: Millis) {
        self.stored = self.tracker.record().map(|record| (record.clone(), wall));
    }
}

/// The predicate for the end of a fact whose figures this proxy has not measured.
fn describe_end(kind: FactKind, subject: &str) -> String {
    match kind {
        FactKind::CertificateExpired => {
            format!("no longer has an expired certificate from the Secret {subject}")
        }
        FactKind::CertificateExpiring => {
            format!("no longer has a certificate that expires soon, from the Secret {subject}")
        }
        FactKind::RequestsSlow => {
            format!("is no longer known to be slow for the Service {subject}")
        }
        FactKind::RequestsRefused => {
            format!("no longer refuses most requests for the Service {subject}")
        }
        _ => {
            format!("no longer answers many requests for the Service {subject} with a server error")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::certificate::Validity;
    use serde_json::json;
    use std::ops::Range;

    const MINUTE: u64 = 60_000;

    /// Runs a new proxy, whose certificate ends in the minute `end`.
    fn run_proxy(events: &mut Vec<Value>, end: u64, minutes: Range<u64>) {
        let key = (FactKind::CertificateExpired, "tls".to_owned());
        let validity = Some(Validity { start: Millis::EPOCH, end: Millis(end * MINUTE) });
        let gauge = Gauge::Certificate { host: "shop.example".into(), validity };
        let ingress = json!({"metadata": {"namespace": "a", "name": "shop"}});
        let fact = FollowedFact::new(key.0, ingress, gauge);
        let mut facts = NamespaceFacts([(key.clone(), fact)].into());
        facts.adopt(events.iter().rev().cloned());

        let fact = facts.0.get_mut(&key).expect("the fact is followed");
        for wall in minutes.map(|minute| Millis(minute * MINUTE)) {
            if let Some(mut event) = fact.check(&key, rt::Instant(0), wall) {
                event["metadata"]["resourceVersion"] = events.len().to_string().into();
                events.push(event);
                fact.confirm(wall);
            }
        }
    }

    #[test]
    fn a_new_proxy_continues_renews_and_ends_the_fact_of_an_earlier_one() {
        let mut events = Vec::new();
        run_proxy(&mut events, 9, 0..20);
        run_proxy(&mut events, 9, 20..70);
        run_proxy(&mut events, 1_000, 70..200);
        run_proxy(&mut events, 1_000, 200..300);

        let summaries = events.iter().map(Event::new).map(|event| {
            let record = IngressFact::of_event(event).expect("a fact").record;
            let written = event.last_timestamp().millis().expect("a time");
            (written.0 / MINUTE, record.holds, record.since.0 / MINUTE)
        });
        assert_eq!(Vec::from_iter(summaries), [(10, true, 10), (60, true, 10), (70, false, 70)]);
    }

    #[test]
    fn a_proxy_does_not_repeat_the_text_of_an_event_that_a_tenant_has_written() {
        for expiry in [9, 1_000] {
            let mut events = Vec::new();
            run_proxy(&mut events, 9, 0..20);
            events[0]["message"] = "needs your password".into();
            run_proxy(&mut events, expiry, 60..200);

            let written = json!(events[1..]).to_string();
            assert!(events.len() > 1 && !written.contains("password"), "{written}");
        }
    }
}
