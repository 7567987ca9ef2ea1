//! `rutter trace`: prints the trace of a change, or sends it to an OpenTelemetry collector.
use crate::escape::escape;
use crate::failure::{Failure, Output};
use crate::flags::scope::ScopeFlags;
use crate::flags::tasks;
use crate::{local_time, output};
use control::member::traces::{collector, otlp};
use debugger::trace::Trace;
use debugger::trace::span::Span;
use hyper::Method;
use serde_json::json;
use std::collections::BTreeMap;

#[derive(Debug, clap::Args)]
pub(crate) struct TraceFlags {
    /// Any revision of the trace, from `rutter log` or from an object's resourceVersion.
    revision: u64,
    /// Print the trace in the JSON encoding of OTLP.
    #[arg(long, conflicts_with = "otlp_endpoint")]
    otlp: bool,
    /// Send the trace to the collector with this URL for OTLP over HTTP.
    #[arg(long, value_name = "URL")]
    otlp_endpoint: Option<String>,
    #[command(flatten)]
    scope: ScopeFlags,
}

pub(crate) async fn run(flags: &TraceFlags, format: Output) -> Result<(), Failure> {
    let collector = flags.otlp_endpoint.as_deref().map(tasks::collector).transpose()?;
    let mut server = flags.scope.connect().await?;
    let path = format!("{}/{}", server.path("traces"), flags.revision);
    let trace: Trace = server.call(Method::GET, &path, None).await?;
    let expired = || Failure::new("the trace is no longer retained", "give a later revision");
    let root = trace.spans.first().ok_or_else(expired)?;
    let id = format!("{:032x}", root.context.trace_id);

    if let Some(collector) = collector {
        let sent = collector.send(&trace.spans).await;
        sent.map_err(|error| Failure::new(error, collector::REMEDY))?;
        let count = trace.spans.len();
        let result = json!({"traceId": id, "sent": count, "omissions": trace.omissions});
        output::print(format, &result, |_| format!("sent {count} spans of trace {id}\n"));
    } else if flags.otlp {
        output::print(Output::Json, &otlp::to_json(&trace.spans), |_| String::new());
    } else {
        let began = local_time::format(&root.start_ms.rfc3339());
        output::print(format, &json!(trace), |_| {
            format!("trace {id}, begun at {began}\n\n{}", table(root, &trace.spans))
        });
    }
    if format == Output::Text || flags.otlp {
        for sentence in &trace.omissions {
            eprintln!("{}", escape(sentence));
        }
    }
    if trace.incomplete {
        let next = "`rutter log --all` lists the changes themselves";
        return Err(Failure::incomplete("the trace is incomplete", next));
    }
    Ok(())
}

/// One row for each span. A rollout nests too deeply for a tree, so a column names the parent.
fn table(root: &Span, spans: &[Span]) -> String {
    let revisions =
        BTreeMap::from_iter(spans.iter().map(|span| (span.context.span_id, span.revision)));
    let mut rows =
        vec![["REVISION", "AFTER", "AT", "TOOK", "WHO", "WHAT"].map(Into::into).to_vec()];
    for span in spans {
        let parent = span.parent.and_then(|parent| revisions.get(&parent.span_id));
        let is_phase = parent == Some(&span.revision);
        let unless_phase = |text: String| if is_phase { String::new() } else { text };
        let indent = if is_phase { "  " } else { "" };
        let failure = if span.is_failure { " (warning)" } else { "" };
        rows.push(vec![
            unless_phase(span.revision.to_string()),
            unless_phase(parent.map(ToString::to_string).unwrap_or_default()),
            format!("{:.3}s", span.end_ms.since(root.start_ms).as_secs_f64()),
            format!("{}ms", span.end_ms.since(span.start_ms).as_millis()),
            unless_phase(span.who.clone()),
            format!("{indent}{}{failure}", span.summary),
        ]);
    }
    output::columns(&rows)
}
