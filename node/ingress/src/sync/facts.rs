//! Records the facts of Ingresses as Events: a certificate near or past its end, and a Service
//! whose requests fail or turn slow (`api::facts`). It runs beside the configuration, and never
//! delays that.
//!
//! The Events are the only durable state. The proxy lists them before its first write, so a new pod
//! continues or ends the facts of an earlier one. It lists them again periodically, because another
//! pod may have written meanwhile, and because Events can be deleted.
//!
//! Each beginning and each end is an Event, whose `firstTimestamp` is that time, and whose
//! `related` is the Secret or the Service. If several Ingresses share that object, one of them gets
//! the Event. Events expire after an hour, so a fact disappears by then if no proxy is left to
//! renew or end it.
//!
//! Each replica counts its own requests, and reads the others' Events every five minutes. If only
//! one replica sees failures, the fact can end and begin again at that interval.
mod gauge;
mod namespace;
mod request_trends;

use super::error::SyncError;
use crate::IngressProxy;
use crate::certificate::Validity;
use crate::limits::{
    FACT_CHECK_EVERY, FACT_EVENT_BYTES_MAX, FACT_LIST_BYTES_MAX, FACT_RETRY_MAX, REPORT_INTERVAL,
};
use api::facts::{EVENT_COMPONENT, FactKind};
use api::kinds::networking::ingress::route_table::RouteTable;
use api::typed::networking_v1::Ingress;
use client::reflector::{ClusterApi, fetch, fetch_at_most};
use gauge::{Gauge, RequestWindow};
use model::backoff::doubling;
use namespace::{FollowedFact, NamespaceFacts};
use request_trends::RequestTrend;
use serde::Deserialize;
use serde_json::json;
use serde_json::value::RawValue;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::watch;

const OF_REQUESTS: [FactKind; 3] =
    [FactKind::RequestsFail, FactKind::RequestsRefused, FactKind::RequestsSlow];

/// What the proxy serves.
#[derive(Clone, Default, PartialEq, Eq)]
pub(super) struct Served {
    pub(super) table: Arc<RouteTable>,
    /// For each Secret that has been read, the validity of its certificate if it has given one.
    pub(super) validities: BTreeMap<String, Option<Validity>>,
}

/// Writes the Events of one namespace. A refusal there does not stop the other namespaces.
#[derive(Default)]
struct FactWriter {
    facts: NamespaceFacts,
    /// `None` if the Events must be listed before the next write.
    listed_at: Option<rt::Instant>,
    /// Consecutive failures, and the time of the next attempt.
    failures: u32,
    retry_at: Option<rt::Instant>,
}

#[derive(Deserialize)]
struct EventList {
    items: Vec<Box<RawValue>>,
}

/// Checks all thresholds periodically. It never returns.
pub(super) async fn run(
    api: &dyn ClusterApi,
    proxy: &dyn IngressProxy,
    mut updates: watch::Receiver<Served>,
) {
    let mut served = Served::default();
    let mut writers = BTreeMap::new();
    loop {
        rt::sleep(FACT_CHECK_EVERY).await;
        if updates.has_changed().expect("the sender outlives this future") {
            served = updates.borrow_and_update().clone();
            writers = follow(&served, writers);
        }

        for (backend, counts) in proxy.take_request_counts() {
            if let Some(backend) = served.table.backends.get(&backend)
                && let Some((namespace, service)) = backend.service.split_once('/')
                && let Some(writer) = writers.get_mut(namespace)
            {
                for kind in OF_REQUESTS {
                    if let Some(fact) = writer.facts.0.get_mut(&(kind, service.into())) {
                        fact.gauge.add(counts, rt::now(), rt::wall());
                    }
                }
            }
        }

        for (namespace, writer) in &mut writers {
            writer.write_or_postpone(api, namespace).await;
        }
    }
}

/// Returns the writers for the Secrets and Services of a new table, with the state of the `old`.
fn follow(served: &Served, mut old: BTreeMap<String, FactWriter>) -> BTreeMap<String, FactWriter> {
    let mut writers = BTreeMap::new();
    for (namespace, mut facts) in possible_facts(served) {
        let mut writer = old.remove(namespace).unwrap_or_default();
        for (key, fact) in &mut facts.0 {
            let Some(known) = writer.facts.0.remove(key) else {
                writer.listed_at = None;
                continue;
            };
            let fresh = std::mem::replace(fact, known);
            fact.ingress = fresh.ingress;
            // A Service keeps the requests that were counted.
            if key.0.is_about_certificate() {
                fact.gauge = fresh.gauge;
            }
        }
        writers.insert(namespace.to_owned(), FactWriter { facts, ..writer });
    }
    writers
}

/// Returns, by namespace, two facts for each Secret and three for each Service, without a history.
fn possible_facts(Served { table, validities }: &Served) -> BTreeMap<&str, NamespaceFacts> {
    let mut gauges = Vec::new();
    for (host, secret) in &table.tls {
        let Some(entry) = table.secrets.get(secret) else { continue };
        for kind in [FactKind::CertificateExpiring, FactKind::CertificateExpired] {
            let gauge = match validities.get(secret) {
                Some(&validity) => Gauge::Certificate { host: host.clone(), validity },
                None => Gauge::UnreadSecret,
            };
            gauges.push((kind, secret, &entry.ingress, gauge));
        }
    }
    for backend in table.backends.values() {
        let Some(ingress) = &backend.ingress else { continue };
        for kind in OF_REQUESTS {
            let gauge = match kind {
                FactKind::RequestsFail => Gauge::Requests(RequestWindow::new(rt::now())),
                _ => Gauge::Trend(Box::new(RequestTrend::new(kind, rt::wall()))),
            };
            gauges.push((kind, &backend.service, ingress, gauge));
        }
    }

    let mut namespaces = BTreeMap::<_, NamespaceFacts>::new();
    for (kind, subject, ingress, gauge) in gauges {
        let Some((namespace, subject)) = subject.split_once('/') else { continue };
        let Some((_, name)) = ingress.split_once('/') else { continue };
        let about = json!({
            "apiVersion": Ingress::API_VERSION, "kind": Ingress::KIND,
            "metadata": {"namespace": namespace, "name": name, "uid": table.ingresses.get(ingress)},
        });
        let entry = namespaces.entry(namespace).or_default().0.entry((kind, subject.to_owned()));
        entry.or_insert_with(|| FollowedFact::new(kind, about, gauge));
    }
    namespaces
}

impl FactWriter {
    async fn write_or_postpone(&mut self, api: &dyn ClusterApi, namespace: &str) {
        if self.retry_at.is_some_and(|at| rt::now() < at) {
            return;
        }
        match self.write(api, namespace).await {
            Ok(()) => self.failures = 0,
            Err(error) => {
                tracing::warn!(namespace, %error, "cannot record facts of Ingresses, will retry");
                let pause = doubling(FACT_CHECK_EVERY, self.failures, FACT_RETRY_MAX);
                self.retry_at = Some(rt::now().after(pause));
                self.failures = self.failures.saturating_add(1);
                // An Event may have been created although its request has failed.
                self.listed_at = None;
            }
        }
    }

    async fn write(&mut self, api: &dyn ClusterApi, namespace: &str) -> Result<(), SyncError> {
        let path = format!("/api/v1/namespaces/{namespace}/events");
        if self.listed_at.is_none_or(|at| rt::now().since(at) >= REPORT_INTERVAL) {
            let list = list_events(api, &path).await?;
            let events = list.items.iter().map(|event| event.get());
            let events = events.filter(|event| event.len() <= FACT_EVENT_BYTES_MAX);
            // An Event that is larger, or too deep to decode, is not from a proxy.
            self.facts.adopt(events.filter_map(|event| serde_json::from_str(event).ok()));
            self.listed_at = Some(rt::now());
        }

        for (key, fact) in &mut self.facts.0 {
            let wall = rt::wall();
            let Some(event) = fact.check(key, rt::now(), wall) else { continue };
            match fetch(api, &path, Some(event)).await? {
                (201, _) => fact.confirm(wall),
                (code, _) => return Err(SyncError::EventsRefused { code }),
            }
        }
        Ok(())
    }
}

/// Returns the list of the Events with facts. Its size is limited, because a tenant can add Events
/// to it, and must not exhaust the memory of a proxy that all tenants share.
async fn list_events(api: &dyn ClusterApi, events: &str) -> Result<EventList, SyncError> {
    let path = format!("{events}?fieldSelector=reportingComponent%3D{EVENT_COMPONENT}");
    match fetch_at_most(api, &path, None, FACT_LIST_BYTES_MAX).await? {
        (200, list) => serde_json::from_slice(&list).map_err(SyncError::EventsMalformed),
        (code, _) => Err(SyncError::EventsRefused { code }),
    }
}
