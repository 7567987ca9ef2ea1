//! Finds the errors in the last lines of a container's output. `symptoms` reads their formats.
use crate::limits::{
    WHY_ERROR_WINDOW, WHY_OUTPUT_LINES, WHY_QUOTED_LINES, WHY_REPEATED_ERRORS, WHY_REPORT_DELAY,
    WHY_SENTENCE_BYTES_MAX, WHY_SURVIVED_RUN,
};
use crate::why::gather::text::prefix;
use model::revision::Millis;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use symptoms::output::{OutputTrends, are_mostly_failures};
use symptoms::records::{self, Level, OutputRecord};
use symptoms::trend::Tally;
use symptoms::words::{
    LOGIN_FAILURES, LOOKUP_FAILURES, has_any, is_connection_failure, shape, words,
};

/// These report an error only in the last line of a container that fails.
const LAST_WORDS: &str = "invalid|illegal|unknown|unrecognized|unsupported|unexpected|bad|wrong\
    |missing|must|required|expired|exceeds|not";
/// The fields of a structured line that say what has happened. The others are its context.
const MESSAGE_FIELDS: [&str; 6] = ["msg", "message", "err", "error", "reason", "exception"];
/// A predecessor with errors at this pace would have got a fact for them.
const DENSE_ERRORS_PAUSE: Duration = Duration::from_secs(4);

/// Errors of new shapes explain a rise only from this share of the errors on.
const NEW_ERRORS_PERCENT: usize = 10;

/// The last records of one run, oldest first.
pub(crate) struct ContainerOutput<'o> {
    records: Vec<OutputRecord<'o>>,
    /// It has as many lines as a client reads, so earlier ones may be missing.
    is_full: bool,
}

/// The messages that describe one failure.
#[derive(Clone, Default)]
pub(crate) struct ErrorLines {
    pub(crate) lines: Vec<String>,
}

/// The errors that a container has reported while it was ready.
pub(crate) struct ReadyErrors {
    pub(crate) lines: ErrorLines,
    pub(crate) count: usize,
    pub(crate) since: Millis,
    pub(crate) change: OutputChange,
}

/// How the errors that go on compare with the rest of the lines. A later variant is graver.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum OutputChange {
    /// They are few, or as frequent as before, or have ended.
    None,
    /// They are most of the lines, whose beginning is not known.
    AllTheTime,
    /// Most requests get a status from 400 to 499, and did not before.
    Refusals,
    /// They are most of what the container has printed since it was ready.
    FromStart,
    /// Most requests get a status from 500 on, which harms the clients even if it is not new.
    ServerErrors,
    Rise,
}

impl<'o> ContainerOutput<'o> {
    pub(crate) fn parse(text: &'o str) -> Self {
        let mut lines = Vec::from_iter(text.lines().rev().take(WHY_OUTPUT_LINES));
        lines.reverse();
        let is_full = lines.len() == WHY_OUTPUT_LINES;
        let records = records::read(lines.iter().map(|line| prefix(line, WHY_SENTENCE_BYTES_MAX)));
        Self { records, is_full }
    }

    /// The errors of a run that failed at the moment `failed`.
    pub(crate) fn errors(&self, failed: Millis) -> ErrorLines {
        let mut errors = Vec::from_iter(self.records.iter().filter(|record| record.is_failure));
        let mut last_words = self.records.iter().rev().filter(|record| !is_farewell(record.text));
        errors.extend(last_words.next().filter(|record| has_last_words(record)));

        // The run has lived with the errors that it reported long before. They count only if it
        // has no other, and has repeated them to its end.
        let early =
            errors.iter().filter(|one| one.time.is_some_and(|at| at < failed - WHY_REPORT_DELAY));
        let early = BTreeSet::from_iter(early.map(|record| shape(record.text)));
        if errors.iter().any(|record| !early.contains(&shape(record.text))) {
            errors.retain(|record| !early.contains(&shape(record.text)));
        } else {
            errors.retain(|record| record.time.is_none_or(|at| at >= failed - WHY_ERROR_WINDOW));
        }
        ErrorLines::of(&errors)
    }

    /// The errors since the moment `ready`. Earlier ones are the retries of a start. `measured` is
    /// the onset that a node has found in the whole output.
    pub(crate) fn errors_while_ready(
        &self,
        ready: Millis,
        measured: Option<Millis>,
        now: Millis,
    ) -> Option<ReadyErrors> {
        let time = |record: &OutputRecord<'_>| record.time.unwrap_or(now);
        let mut records =
            Vec::from_iter(self.records.iter().copied().filter(|one| time(one) >= ready));
        let is_cut = self.is_full && records.len() == self.records.len();
        let seen_from = if is_cut { time(records.first()?) } else { ready };
        records.retain(|record| !record.is_detail());
        let mut trends = OutputTrends::new(seen_from);
        trends.add(&records, now);

        let (change, onset) = match (trends.failures.rise(), trends.refusals.rise()) {
            (Some(rise), _) => (OutputChange::Rise, Some(rise.onset)),
            (None, Some(rise)) => (OutputChange::Refusals, Some(rise.onset)),
            (None, None) => match unbroken_server_errors(&records, now) {
                Some(first) => (OutputChange::ServerErrors, measured.or(Some(first))),
                None => (level_of(&records, (!is_cut).then_some(ready), now), measured),
            },
        };
        let is_bad = |record: &&OutputRecord<'_>| match change {
            OutputChange::Refusals => record.status >= Some(400),
            _ => record.is_failure,
        };
        let (old, mut errors): (Vec<&OutputRecord<'_>>, Vec<_>) =
            records.iter().filter(is_bad).partition(|record| Some(time(record)) < onset);
        let count = errors.len();
        let since = time(errors.first()?);
        // The errors of an ordinary day go on beside the new ones. But if hardly any is new, then a
        // known error has become frequent.
        let usual = BTreeSet::from_iter(old.iter().map(|record| shape(record.text)));
        let is_new = |record: &OutputRecord<'_>| !usual.contains(&shape(record.text));
        let new = errors.iter().filter(|record| is_new(record)).count();
        if 100 * new >= NEW_ERRORS_PERCENT * count {
            errors.retain(|record| is_new(record));
        }
        Some(ReadyErrors { lines: ErrorLines::of(&errors), count, since, change })
    }

    /// The messages that the container has begun to repeat lately. A program may report trouble in
    /// words that no rule knows.
    pub(crate) fn quote_new(&self, ready: Millis) -> Vec<String> {
        let first = self.records.first().and_then(|first| first.time);
        let seen_from = first.unwrap_or(ready).max(ready);
        let mut by_shape: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for record in &self.records {
            by_shape.entry(shape(record.text)).or_default().push(record);
        }
        let new = by_shape.values().filter(|same| {
            same.len() >= WHY_REPEATED_ERRORS && same[0].time > Some(seen_from + WHY_REPORT_DELAY)
        });
        quote(new.map(|same| same[0].text))
    }

    /// The lines to show if none of them is an error.
    pub(crate) fn quote_end(&self) -> Vec<String> {
        quote(self.records.iter().map(|record| record.text))
    }
}

/// The time since which each request has got a status from 500 on, if that goes on.
fn unbroken_server_errors(records: &[OutputRecord<'_>], now: Millis) -> Option<Millis> {
    let requests = records.iter().rev().filter(|record| record.status.is_some());
    let failed = requests.take_while(|record| record.status >= Some(500));
    let times = Vec::from_iter(failed.map(|record| record.time.unwrap_or(now)));
    let [last, .., first] = times[..] else { return None };
    let is_lasting =
        times.len() >= 2 * WHY_REPEATED_ERRORS && last.since(first) >= WHY_SURVIVED_RUN;
    (is_lasting && now.since(last) < WHY_REPORT_DELAY).then_some(first)
}

/// Judges records in which nothing has risen. `start` is known if they are all since then.
fn level_of(records: &[OutputRecord<'_>], start: Option<Millis>, now: Millis) -> OutputChange {
    let age = |record: &OutputRecord<'_>| now.since(record.time.unwrap_or(now));
    let recent = || records.iter().filter(|record| age(record) < WHY_ERROR_WINDOW);
    let statuses = Vec::from_iter(recent().filter_map(|record| record.status));
    let server_errors = statuses.iter().filter(|status| **status >= 500).count();
    if server_errors >= WHY_REPEATED_ERRORS
        && 2 * server_errors >= statuses.len()
        && statuses.last() >= Some(&500)
    {
        return OutputChange::ServerErrors;
    }

    let bad = recent().filter(|record| record.is_failure).count() as u64;
    let tally = Tally { seconds: 0, events: recent().count() as u64, bad };
    let has_ended =
        records.iter().rfind(|one| one.is_failure).is_none_or(|last| age(last) > WHY_REPORT_DELAY);
    let is_dense =
        |start| now.since(start).min(WHY_ERROR_WINDOW) <= DENSE_ERRORS_PAUSE * bad as u32;
    match start {
        _ if has_ended || !are_mostly_failures(tally) => OutputChange::None,
        Some(start) if is_dense(start) => OutputChange::FromStart,
        _ => OutputChange::AllTheTime,
    }
}

impl ErrorLines {
    /// Keeps the last line of each shape.
    fn of(errors: &[&OutputRecord<'_>]) -> Self {
        let mut seen = BTreeSet::new();
        let all = errors.iter().flat_map(|record| [record.text].into_iter().chain(record.cause));
        let mut lines =
            Vec::from_iter(all.rev().filter(|line| seen.insert(shape(line))).map(String::from));
        lines.reverse();
        Self { lines }
    }

    pub(crate) fn text(&self) -> String {
        self.lines.join("\n")
    }

    /// The program has gone on after its earlier errors, so only this one can prove a cause. The
    /// line of an access log has whatever words a client chose.
    pub(crate) fn last_error(&self) -> Option<&String> {
        let is_of_request = |line: &str| {
            let mut records = records::read([line]).into_iter();
            records.any(|record| record.status.is_some() && record.level != Some(Level::Error))
        };
        self.lines.iter().rfind(|line| !is_farewell(line) && !is_of_request(line))
    }

    /// The last error without the context that a program adds to each line, such as `release=v2`.
    pub(crate) fn last_message(&self) -> String {
        self.last_error().map(|line| without_context(line)).unwrap_or_default()
    }

    pub(crate) fn quote(&self) -> Vec<String> {
        quote(self.lines.iter().map(String::as_str))
    }

    /// The lines about a server that cannot be found or does not answer.
    pub(crate) fn connection_failures(&self) -> impl Iterator<Item = &String> {
        self.lines.iter().filter(|line| is_connection_failure(line))
    }

    pub(crate) fn is_about_connection(&self) -> bool {
        self.connection_failures().next().is_some()
    }

    pub(crate) fn is_about_lookup(&self) -> bool {
        has_any(&self.text(), LOOKUP_FAILURES)
    }

    pub(crate) fn is_about_login(&self) -> bool {
        has_any(&self.text(), LOGIN_FAILURES)
    }

    /// Whether it has the words with which the API server refuses a request.
    pub(crate) fn is_about_rights(&self) -> bool {
        has_any(&self.text(), "forbidden|unauthorized")
    }

    /// Whether it has the words with which the kernel refuses a file.
    pub(crate) fn is_about_file_access(&self) -> bool {
        has_any(&self.text(), "permission denied|read-only file system|not permitted|eacces")
    }
}

fn quote<'l>(lines: impl DoubleEndedIterator<Item = &'l str>) -> Vec<String> {
    let last = lines.rev().filter(|line| !line.trim().is_empty()).take(WHY_QUOTED_LINES);
    let mut quoted = Vec::from_iter(last.map(String::from));
    quoted.reverse();
    quoted
}

/// Whether the line only announces the end, as in `fatal: exiting`.
fn is_farewell(line: &str) -> bool {
    let announces = has_any(line, "exit|abort|shutting down|giving up|failed to start");
    line.trim().is_empty() || (announces && shape(line).len() <= 4)
}

fn has_last_words(record: &OutputRecord<'_>) -> bool {
    let is_last_word = |word: &String| LAST_WORDS.split('|').any(|known| known == word);
    record.level.is_none() && record.status.is_none() && words(record.text).iter().any(is_last_word)
}

fn without_context(line: &str) -> String {
    if let Ok(Value::Object(fields)) = serde_json::from_str(line) {
        // Pino has an error as an object with its own message.
        let values = MESSAGE_FIELDS.iter().filter_map(|name| fields.get(*name));
        let texts = values.filter_map(|value| value.as_str().or(value["message"].as_str()));
        return texts.collect::<Vec<_>>().join(" ");
    }
    let mut is_quoted = false;
    let parts = line.split(|letter| {
        is_quoted ^= letter == '"';
        letter == ' ' && !is_quoted
    });
    parts.filter(|part| !is_context(part)).collect::<Vec<_>>().join(" ")
}

/// Such as `[v2]` or `release=v2`. A name in capitals is a variable that the message is about.
fn is_context(part: &str) -> bool {
    let is_field = part.split_once('=').is_some_and(|(name, _)| {
        name.starts_with(char::is_lowercase) && !MESSAGE_FIELDS.contains(&name)
    });
    is_field || (part.starts_with('[') && part.trim_end_matches(':').ends_with(']'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_context_of_a_line_is_no_part_of_its_message() {
        for line in [
            r#"level=error release=v2 banner="big v2" msg="bad POOL=0""#,
            r#"{"release": "v2", "msg": "bad POOL=0"}"#,
            r#"{"release": "v2", "err": {"message": "bad POOL=0", "stack": "v2"}}"#,
            "[v2] bad POOL=0",
        ] {
            let message = without_context(line);
            assert!(message.contains("bad POOL=0") && !message.contains("v2"), "{message}");
        }
    }

    #[test]
    fn one_new_error_does_not_hide_a_known_one_that_has_become_frequent() {
        let line = |at: u64| {
            let text = match at {
                40 | 101.. => "ERROR connection refused",
                100 => "ERROR timeout",
                _ => "INFO paid",
            };
            format!("{} {text}\n", Millis(at * 1_000).rfc3339())
        };
        let text = String::from_iter((0..150).map(line));
        let errors =
            ContainerOutput::parse(&text).errors_while_ready(Millis(0), None, Millis(150_000));
        assert_eq!(errors.expect("it has errors").lines.last_message(), "ERROR connection refused");
    }

    #[test]
    fn errors_are_compared_with_the_lines_before_them() {
        let [ok, refused, failed] = [200, 404, 500].map(|status| format!("GET / {status}"));
        let error = "ERROR no basket";
        for (before, after, seconds, change) in [
            (&*ok, error, 100, OutputChange::Rise),
            (&ok, &refused, 100, OutputChange::Refusals),
            (&failed, &failed, 100, OutputChange::ServerErrors),
            (error, error, 100, OutputChange::FromStart),
            (error, error, 300, OutputChange::AllTheTime),
            (error, &ok, 100, OutputChange::None),
            (error, &failed, 100, OutputChange::ServerErrors),
        ] {
            let line = |at: u64| {
                let text = if at + 50 < seconds { before } else { after };
                format!("{} {text}\n", Millis(at * 1_000).rfc3339())
            };
            let text = String::from_iter((0..seconds).map(line));
            let output = ContainerOutput::parse(&text);
            let errors = output.errors_while_ready(Millis(0), None, Millis(seconds * 1_000));
            assert_eq!(errors.map(|errors| errors.change), Some(change));
        }
    }
}
