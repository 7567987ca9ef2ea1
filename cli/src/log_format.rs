//! `--log-format`, and the log as one JSON object on each line.
use crate::escape::escape;
use serde_json::{Map, Value, json};
use std::fmt;
use std::sync::OnceLock;
use tracing::field::{Field, Visit};
use tracing::{Event, Subscriber};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::{FormatTime as _, SystemTime};
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields, FormattedFields};
use tracing_subscriber::registry::LookupSpan;

/// The environment variable through which the children of `rutter up` get its format.
pub(crate) const VARIABLE: &str = "RUTTER_LOG_FORMAT";

/// Like the logger itself, the format belongs to the whole process.
static CURRENT: OnceLock<LogFormat> = OnceLock::new();

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum LogFormat {
    Text,
    Json,
}

impl LogFormat {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Text => "text",
            Self::Json => "json",
        }
    }
}

pub(crate) fn choose(format: LogFormat) {
    CURRENT.set(format).expect("a process parses one command line");
}

pub(crate) fn current() -> LogFormat {
    CURRENT.get().copied().unwrap_or(LogFormat::Text)
}

/// Writes each event as a line of JSON.
///
/// The JSON formatter of tracing-subscriber cannot write the documented fields: it calls the time
/// `timestamp`, writes the level in capitals, and has the spans as a list. It would also redact no
/// credentials, and leave the control characters beyond ASCII as they are, with which a tenant
/// could steer the reader's terminal.
pub(crate) struct JsonLines;

impl<S, N> FormatEvent<S, N> for JsonLines
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(
        &self,
        context: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let mut time = String::new();
        SystemTime.format_time(&mut Writer::new(&mut time))?;
        let mut fields = JsonFields::default();
        event.record(&mut fields);
        let message = fields.0.remove("message");
        let mut line = json!({
            "time": time,
            "level": event.metadata().level().as_str().to_ascii_lowercase(),
            "target": event.metadata().target(),
            "message": message,
            "fields": fields.0,
        });

        for span in context.event_scope().into_iter().flatten() {
            if let Some(fields) = span.extensions().get::<FormattedFields<N>>() {
                line["spans"][span.name()] = fields.as_str().into();
            }
        }
        writeln!(writer, "{}", escape(&line.to_string()))
    }
}

#[derive(Default)]
struct JsonFields(Map<String, Value>);

impl Visit for JsonFields {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.record_str(field, &format!("{value:?}"));
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.0.insert(field.name().into(), crate::redaction::redact(value).into());
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.0.insert(field.name().into(), value.into());
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.0.insert(field.name().into(), value.into());
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.0.insert(field.name().into(), value.into());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hostile_value_stays_within_its_field_of_one_line() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let builder = tracing_subscriber::fmt().with_ansi(false).event_format(JsonLines);
        let subscriber = builder.with_writer(file.reopen().expect("opens")).finish();
        let hostile = "\"}\n{\u{9b}";
        tracing::subscriber::with_default(subscriber, || {
            let _span = tracing::info_span!("request", code = 7).entered();
            tracing::warn!(level = hostile, count = 3, "it failed");
        });

        let text = std::fs::read_to_string(file.path()).expect("reads");
        assert!(text.is_ascii() && text.lines().count() == 1, "{text}");
        let line: Value = serde_json::from_str(&text).expect("JSON");
        assert_eq!(line["level"], "warn");
        assert_eq!(line["message"], "it failed");
        assert_eq!(line["fields"], json!({"level": hostile, "count": 3}));
        assert_eq!(line["spans"], json!({"request": "code=7"}));
    }
}
