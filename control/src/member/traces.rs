//! Sends the traces of all changes to an OpenTelemetry collector.
//!
//! The leader computes the spans from the log (`debugger::trace`), a moment after the changes. No
//! request and no controller takes part, so none can wait for the collector. The log is also the
//! queue: while the collector is down, the exporter keeps only its position and one batch.
//!
//! Spans that the collector refuses, for example with 401, are not sent again. Neither are those
//! that still waited for the collector when the leader changed, apart from the last five seconds,
//! which may arrive twice. The exporter follows the proxy variables.
pub mod collector;
pub mod otlp;

use crate::error::Cause;
use crate::limits::{
    TRACE_BACKLOG_MAX, TRACE_EXPORT_PAUSE, TRACE_RETRIES, TRACE_RETRY_PAUSE_MAX,
    TRACE_TAKEOVER_OVERLAP, TRACE_TAKEOVER_REVISIONS,
};
use apiserver::server::ApiServer;
use collector::Collector;
use consensus::{Leader, Member};
use debugger::past::{FullAccess, Past};
use debugger::trace::span::Span;
use debugger::trace::tracer::Tracer;
use https::retry::Retries;
use model::revision::Revision;
use parking_lot::Mutex;
use rt::monitor::Metric;
use std::fmt::Display;
use std::sync::Arc;

const PROBLEM: &str = "trace-export";
const SPANS: Metric =
    Metric::counter("rutter_trace_spans_total", "Spans that the collector accepted or refused.");
const OMITTED: Metric = Metric::counter(
    "rutter_trace_skipped_revisions_total",
    "Revisions whose spans were not sent, because the collector was too far behind.",
);

pub(crate) struct TraceExporter {
    pub(crate) collector: Collector,
    pub(crate) member: Member,
    pub(crate) api: ApiServer,
}

impl TraceExporter {
    /// Exports until the leader's term ends.
    pub(crate) async fn lead(&self, leader: Leader) {
        let term = async {
            let mut leadership = leader.leadership();
            while leader.is_current() {
                leadership.changed().await;
            }
        };
        rt::race(self.export(), term).await;
        self.member.monitor().clear_problem(PROBLEM);
    }

    async fn export(&self) {
        // The last revisions are read again, because they have the parents of the coming spans.
        let takeover = self.member.view();
        let sent_until = takeover.time() - TRACE_TAKEOVER_OVERLAP;
        let inherited = takeover.revision();
        drop(takeover);
        let is_unsent = |span: &Span| span.revision > inherited || span.end_ms >= sent_until;
        let tracer = Arc::new(Mutex::new(Tracer::after(self.recent_position())));

        loop {
            let position = tracer.lock().position();
            if position >= self.member.view().revision() {
                self.member.reached(position.next()).await;
            }
            let backlog = self.member.view().revision().0.saturating_sub(position.0);
            if backlog < debugger::limits::TRACE_BATCH_REVISIONS {
                rt::sleep(TRACE_EXPORT_PAUSE).await;
            }
            if backlog > TRACE_BACKLOG_MAX || position < self.member.oldest() {
                *tracer.lock() = self.skip_ahead(position);
            }

            match self.next_spans(tracer.clone()).await {
                Ok(mut spans) => {
                    spans.retain(|span| span.context.is_sampled && is_unsent(span));
                    self.deliver(&spans).await;
                }
                Err(error) => {
                    self.report(&error, "check the member's disk");
                    rt::sleep(TRACE_RETRY_PAUSE_MAX).await;
                }
            }
        }
    }

    fn recent_position(&self) -> Revision {
        let newest = self.member.view().revision();
        Revision(newest.0.saturating_sub(TRACE_TAKEOVER_REVISIONS)).max(self.member.oldest())
    }

    fn skip_ahead(&self, from: Revision) -> Tracer {
        let to = self.recent_position();
        tracing::warn!(
            %from, %to,
            "the export of traces is too far behind, and skips these revisions"
        );
        self.member.monitor().series(&OMITTED, &[]).add(to.0.saturating_sub(from.0));
        Tracer::after(to)
    }

    async fn next_spans(&self, tracer: Arc<Mutex<Tracer>>) -> Result<Vec<Span>, Cause> {
        let present = self.member.view();
        let kinds = self.api.kinds();
        let now = self.member.now();
        let reading = self.member.read_history(move |history| {
            let past = Past { history, present: &present, kinds: &kinds, now, access: &FullAccess };
            tracer.lock().advance(past)
        });
        let batch = reading.await??;
        if batch.has_damage {
            tracing::warn!("a part of the log is damaged; its spans are not exported");
        }
        Ok(batch.spans)
    }

    /// Sends the spans until the collector accepts them, or refuses them for good.
    async fn deliver(&self, spans: &[Span]) {
        if spans.is_empty() {
            return;
        }
        let monitor = self.member.monitor();
        let mut retries = Retries::new(TRACE_RETRIES);
        let refused = loop {
            let Err(error) = self.collector.send(spans).await else {
                monitor.clear_problem(PROBLEM);
                break 0;
            };
            self.report(&error, collector::REMEDY);
            if !error.is_temporary() || !retries.wait(error.retry_after()).await {
                break error.refused_of(spans.len() as u64);
            }
        };
        monitor.series(&SPANS, &[("result", "accepted")]).add(spans.len() as u64 - refused);
        monitor.series(&SPANS, &[("result", "refused")]).add(refused);
    }

    fn report(&self, error: &dyn Display, remedy: &str) {
        tracing::warn!(%error, "cannot export traces; `rutter trace` still shows them");
        let text = format!("traces are not exported: {error}");
        self.member.monitor().set_problem(PROBLEM, text, remedy);
    }
}
