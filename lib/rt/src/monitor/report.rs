//! The metrics and problems at one moment, and their text in Prometheus' exposition format.
use super::series::{BUCKETS, Kind, Metric, Values};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering::Relaxed;

const PROBLEM: Metric =
    Metric::gauge("rutter_problem", "1 for each problem that `rutter status` reports.");

/// A state in which an operator must act.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// The label of the metric `rutter_problem`, such as `disk-full`.
    pub name: &'static str,
    /// What is wrong, with the values.
    pub text: String,
    /// What to do.
    pub remedy: String,
}

/// What a monitor has read.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// Each one makes `rutter status` fail.
    pub problems: Vec<Problem>,
    /// Sentences that `rutter status` prints without failing.
    pub notices: Vec<String>,
    /// Each metric with its lines, by name.
    families: BTreeMap<&'static str, (Metric, String)>,
}

impl Report {
    /// Adds the value of a gauge or counter.
    pub fn value(&mut self, metric: &Metric, labels: &[(&str, &str)], value: f64) {
        self.line(metric, "", &format_labels(labels), value);
    }

    /// Like `value`, for a whole number.
    pub fn count(&mut self, metric: &Metric, labels: &[(&str, &str)], count: u64) {
        self.line(metric, "", &format_labels(labels), count);
    }

    /// Adds a metric that has no series at the moment.
    pub fn declare(&mut self, metric: &Metric) {
        self.lines(metric);
    }

    /// Adds a problem. `rutter status` prints it as "members: text; remedy", with all members that
    /// report the same words.
    pub fn problem(
        &mut self,
        name: &'static str,
        text: impl Into<String>,
        remedy: impl Into<String>,
    ) {
        self.problems.push(Problem { name, text: text.into(), remedy: remedy.into() });
    }

    /// Adds a sentence that `rutter status` prints once, and without failing.
    pub fn notice(&mut self, text: impl Into<String>) {
        self.notices.push(text.into());
    }

    /// The page for `/metrics`.
    #[must_use]
    pub fn text(mut self) -> String {
        self.declare(&PROBLEM);
        let names: BTreeSet<_> = self.problems.iter().map(|problem| problem.name).collect();
        for name in names {
            self.count(&PROBLEM, &[("name", name)], 1);
        }

        let family = |(Metric { name, kind, help }, lines): (Metric, String)| {
            let kind = format!("{kind:?}").to_lowercase();
            format!("# HELP {name} {help}\n# TYPE {name} {kind}\n{lines}")
        };
        self.families.into_values().map(family).collect()
    }

    pub(super) fn series(&mut self, metric: &Metric, labels: &str, values: &Values) {
        let number = values.number.load(Relaxed);
        if metric.kind != Kind::Histogram {
            return self.line(metric, "", labels, number);
        }

        let separator = if labels.is_empty() { "" } else { "," };
        let mut count = 0;
        for (index, bucket) in values.buckets.iter().enumerate() {
            count += bucket.load(Relaxed);
            let seconds = f64::from(1 << index) / 1e3;
            let bound = if index == BUCKETS { "+Inf".into() } else { seconds.to_string() };
            self.line(metric, "_bucket", &format!("{labels}{separator}le=\"{bound}\""), count);
        }
        self.line(metric, "_sum", labels, number as f64 / 1e6);
        self.line(metric, "_count", labels, count);
    }

    fn line(&mut self, metric: &Metric, suffix: &str, labels: &str, value: impl std::fmt::Display) {
        let labels = if labels.is_empty() { String::new() } else { format!("{{{labels}}}") };
        self.lines(metric).push_str(&format!("{}{suffix}{labels} {value}\n", metric.name));
    }

    fn lines(&mut self, metric: &Metric) -> &mut String {
        &mut self.families.entry(metric.name).or_insert_with(|| (*metric, String::new())).1
    }
}

pub(super) fn format_labels(labels: &[(&str, &str)]) -> String {
    let label = |(name, value): &(&str, &str)| {
        let value = value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
        format!("{name}=\"{value}\"")
    };
    labels.iter().map(label).collect::<Vec<_>>().join(",")
}
