//! Renders `/metrics` in the Prometheus text format.
use super::flow_control::REASONS;
use super::{BOUNDS, Histogram, LabelHasher, Metrics};
use crate::state::ServerState;
use dashmap::DashMap;
use rt::process::Usage;
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

/// All metrics of this server and its member.
#[must_use]
pub fn render(state: &ServerState) -> String {
    let mut page = MetricsPage::default();
    let metrics = &state.metrics;
    page.family(
        "apiserver_request_total",
        "counter",
        "Requests, by verb, resource and response code.",
    );
    for (labels, value) in sorted(&metrics.requests) {
        page.line("apiserver_request_total", &labels, value);
    }
    page.durations(metrics);
    page.flow_schemas(state);
    page.priority_levels(state);
    let [reads, changes] = state.flows.dispatcher.in_flight.each_ref().map(gauge);
    page.family(
        "apiserver_current_inflight_requests",
        "gauge",
        "Requests in flight, excluding long-running ones.",
    );
    page.line("apiserver_current_inflight_requests", "request_kind=\"readOnly\"", reads);
    page.line("apiserver_current_inflight_requests", "request_kind=\"mutating\"", changes);
    let watches = state.open_watches();
    page.family("apiserver_longrunning_requests", "gauge", "Open watches, by resource.");
    for (resource, open) in &watches {
        let (resource, group) = resource.split_once('.').unwrap_or((resource, ""));
        page.line(
            "apiserver_longrunning_requests",
            &format!("group={group:?},resource={resource:?},verb=\"WATCH\""),
            open,
        );
    }
    page.one(
        "apiserver_watch_events_total",
        "counter",
        "Events sent to watchers.",
        load(&metrics.watch_events),
    );
    page.one(
        "apiserver_audit_event_total",
        "counter",
        "Audit events written.",
        load(&metrics.audit_events),
    );
    page.one(
        "apiserver_audit_error_total",
        "counter",
        "Audit events dropped because the queue was full.",
        load(&metrics.audit_lost),
    );
    page.store(state);
    if let Some(usage) = rt::process::usage() {
        page.process(&usage);
    }
    page.print() + &state.member().monitor().report().text()
}

fn load(counter: &AtomicU64) -> u64 {
    counter.load(Ordering::Relaxed)
}

fn gauge(counter: &AtomicUsize) -> usize {
    counter.load(Ordering::Relaxed)
}

fn sorted(counts: &DashMap<String, AtomicU64, LabelHasher>) -> BTreeMap<String, u64> {
    counts.iter().map(|entry| (entry.key().clone(), load(entry.value()))).collect()
}

/// Metric families in order of declaration, each with its text.
#[derive(Default)]
struct MetricsPage {
    families: Vec<(String, String)>,
}

impl MetricsPage {
    fn family(&mut self, name: &str, kind: &str, help: &str) {
        self.families
            .push((name.to_owned(), format!("# HELP {name} {help}\n# TYPE {name} {kind}\n")));
    }

    fn line(&mut self, name: &str, labels: &str, value: impl std::fmt::Display) {
        let series = name
            .strip_suffix("_bucket")
            .or(name.strip_suffix("_sum"))
            .or(name.strip_suffix("_count"));
        let of = |known: &&mut (String, String)| known.0 == name || series == Some(&*known.0);
        if let Some((_, text)) = self.families.iter_mut().find(of) {
            let braces = if labels.is_empty() { String::new() } else { format!("{{{labels}}}") };
            // Writing to a String cannot fail.
            let _ = writeln!(text, "{name}{braces} {value}");
        }
    }

    fn one(&mut self, name: &str, kind: &str, help: &str, value: u64) {
        self.family(name, kind, help);
        self.line(name, "", value);
    }

    /// Under the names that every Prometheus client library uses.
    /// Object counts, and the position of this member in the log.
    fn store(&mut self, state: &ServerState) {
        let view = state.member().view();
        self.family("apiserver_storage_objects", "gauge", "Stored objects, by resource.");
        self.family(
            "apiserver_resource_objects",
            "gauge",
            "Stored objects, by group and resource.",
        );
        for name in view.resources() {
            let count = view.count(name, None);
            let (resource, group) = name.split_once('.').unwrap_or((name, ""));
            self.line("apiserver_storage_objects", &format!("resource={name:?}"), count);
            self.line(
                "apiserver_resource_objects",
                &format!("group={group:?},resource={resource:?}"),
                count,
            );
        }
        self.one(
            "rutter_revision",
            "gauge",
            "The newest revision that this member has seen.",
            view.revision().0,
        );
        self.one(
            "rutter_log_index",
            "gauge",
            "The newest log index that this member has applied.",
            view.index(),
        );
        self.one(
            "rutter_leader",
            "gauge",
            "Whether this member is the leader.",
            u64::from(state.member().leading().is_some()),
        );
    }

    fn process(&mut self, usage: &Usage) {
        const CPU: &str = "process_cpu_seconds_total";
        self.family(CPU, "counter", "User and system CPU time.");
        self.line(
            CPU,
            "",
            format!("{}.{:06}", usage.cpu_micros / 1_000_000, usage.cpu_micros % 1_000_000),
        );
        self.one(
            "process_resident_memory_bytes",
            "gauge",
            "Resident memory.",
            usage.resident_bytes,
        );
        self.one("process_virtual_memory_bytes", "gauge", "Virtual memory.", usage.virtual_bytes);
        self.one("process_open_fds", "gauge", "Open file descriptors.", usage.open_files);
        self.one(
            "process_start_time_seconds",
            "gauge",
            "When the process started, since the epoch.",
            usage.started,
        );
    }

    fn durations(&mut self, metrics: &Metrics) {
        const NAME: &str = "apiserver_request_duration_seconds";
        self.family(NAME, "histogram", "Request latency, excluding long-running requests.");
        let known: BTreeMap<String, ()> =
            metrics.durations.iter().map(|entry| (entry.key().clone(), ())).collect();
        for labels in known.into_keys() {
            if let Some(durations) = metrics.durations.get(&labels) {
                self.histogram(NAME, &labels, &durations);
            }
        }
    }

    fn histogram(&mut self, name: &str, labels: &str, histogram: &Histogram) {
        let (bucket_name, count) = (format!("{name}_bucket"), load(&histogram.count));
        let mut below = 0;
        for (bound, bucket) in BOUNDS.iter().zip(&histogram.buckets) {
            below += load(bucket);
            self.line(&bucket_name, &format!("{labels},le=\"{}\"", seconds(*bound)), below);
        }
        self.line(&bucket_name, &format!("{labels},le=\"+Inf\""), count);
        let micros = load(&histogram.micros);
        let sum = format!("{}.{:06}", micros / 1_000_000, micros % 1_000_000);
        self.line(&format!("{name}_sum"), labels, sum);
        self.line(&format!("{name}_count"), labels, count);
    }

    fn flow_schemas(&mut self, state: &ServerState) {
        const DISPATCHED: &str = "apiserver_flowcontrol_dispatched_requests_total";
        const REJECTED: &str = "apiserver_flowcontrol_rejected_requests_total";
        const QUEUED: &str = "apiserver_flowcontrol_current_inqueue_requests";
        const EXECUTING: &str = "apiserver_flowcontrol_current_executing_requests";
        const SEATS: &str = "apiserver_flowcontrol_current_executing_seats";
        const WAITS: &str = "apiserver_flowcontrol_request_wait_duration_seconds";
        self.family(DISPATCHED, "counter", "Requests that have started.");
        self.family(REJECTED, "counter", "Requests that got 429, by reason.");
        self.family(QUEUED, "gauge", "Requests that wait in a queue.");
        self.family(EXECUTING, "gauge", "Requests that have started and not ended.");
        self.family(SEATS, "gauge", "Seats in use.");
        self.family(WAITS, "histogram", "Time in the queue of the requests that have started.");
        for schema in &state.flows.configuration(state.member()).schemas {
            let (rules, metrics) = (&schema.rules, &schema.metrics);
            let labels = format!("flow_schema={:?},priority_level={:?}", rules.name, rules.level);
            self.line(DISPATCHED, &labels, load(&metrics.waits.count));
            self.line(QUEUED, &labels, gauge(&metrics.queued));
            self.line(EXECUTING, &labels, gauge(&metrics.executing));
            self.line(SEATS, &labels, gauge(&metrics.seats));
            for (reason, count) in REASONS.iter().zip(&metrics.rejected) {
                self.line(REJECTED, &format!("{labels},reason={reason:?}"), gauge(count));
            }
            if load(&metrics.waits.count) > 0 {
                self.histogram(WAITS, &format!("execute=\"true\",{labels}"), &metrics.waits);
            }
        }
    }

    fn priority_levels(&mut self, state: &ServerState) {
        let name = |limit: &str| format!("apiserver_flowcontrol_{limit}_limit_seats");
        self.family(&name("nominal"), "gauge", "The level's share of the seats.");
        self.family(&name("lower"), "gauge", "Seats that the level never lends.");
        self.family(&name("upper"), "gauge", "The most seats, with borrowed ones.");
        self.family(&name("current"), "gauge", "Seats that the level could use now.");
        for (level_name, level) in &state.flows.configuration(state.member()).levels {
            let labels = format!("priority_level={level_name:?}");
            let current = state.flows.dispatcher.change(|queues| queues.current_limit(level.uid));
            self.line(&name("nominal"), &labels, level.limits.nominal);
            self.line(&name("lower"), &labels, level.limits.lower());
            self.line(&name("upper"), &labels, level.limits.upper);
            self.line(&name("current"), &labels, current);
        }
    }

    fn print(self) -> String {
        self.families.into_iter().map(|(_, text)| text).collect()
    }
}

/// Formats milliseconds as seconds without trailing zeros.
fn seconds(millis: u64) -> String {
    let text = format!("{}.{:03}", millis / 1_000, millis % 1_000);
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

#[cfg(test)]
mod tests {
    #[test]
    fn bounds_are_printed_as_kubernetes_does() {
        let shown = [5, 100, 1_000, 1_250, 60_000].map(super::seconds);
        assert_eq!(shown, ["0.005", "0.1", "1", "1.25", "60"]);
    }
}
