//! The metrics and problems of one member or agent: what `/metrics` serves, and what makes
//! `rutter status` fail. Each has its own `Monitor`, because a simulation runs many in one process.
//!
//! ```
//! use rt::monitor::{Metric, Monitor};
//!
//! const RETRIES: Metric = Metric::counter("rutter_retries_total", "Calls that were repeated.");
//! const FREE: Metric = Metric::gauge("rutter_free_bytes", "Free space.");
//!
//! let monitor = Monitor::default();
//! // Events are counted when they happen.
//! monitor.series(&RETRIES, &[("call", "list")]).add(1);
//! // States are read on request, as long as the registration exists.
//! let _registration = monitor.register(|report| {
//!     report.value(&FREE, &[], 0.0);
//!     report.problem("disk-full", "the disk is full", "delete files");
//! });
//! assert!(monitor.report().text().contains("rutter_retries_total{call=\"list\"} 1\n"));
//! ```
mod report;
mod series;

pub use report::{Labels, Problem, Report};
pub use series::{Metric, Series};

use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

type Source = dyn Fn(&mut Report) + Send + Sync;

/// Clones share their state.
#[derive(Clone, Default)]
pub struct Monitor(Arc<Mutex<Registry>>);

#[derive(Default)]
struct Registry {
    /// By name and labels.
    series: BTreeMap<(&'static str, Labels), (Metric, Series)>,
    problems: BTreeMap<&'static str, Problem>,
    sources: Vec<Weak<Source>>,
}

/// Keeps a source in its monitor. The monitor does not own the source, so that the source may hold
/// the owner of the monitor.
#[must_use = "the source is removed when this is dropped"]
#[derive(Clone)]
pub struct Registration {
    _source: Arc<Source>,
}

impl Monitor {
    /// Returns the series with these labels, which starts at zero. Code that runs often keeps the
    /// handle. Clients must not be able to choose the labels.
    pub fn series(&self, metric: &Metric, labels: &[(&str, &str)]) -> Series {
        let key = (metric.name, Labels::new(labels));
        self.lock().series.entry(key).or_insert_with(|| (*metric, Series::new(metric))).1.clone()
    }

    /// Drops the series of `metric` for which `is_kept` is false.
    pub fn retain(&self, metric: &Metric, is_kept: &dyn Fn(&Labels) -> bool) {
        self.lock().series.retain(|(name, labels), _| *name != metric.name || is_kept(labels));
    }

    /// Calls `source` for each report. It must not block.
    pub fn register(&self, source: impl Fn(&mut Report) + Send + Sync + 'static) -> Registration {
        let source: Arc<Source> = Arc::new(source);
        let mut registry = self.lock();
        registry.sources.retain(|known| known.strong_count() > 0);
        registry.sources.push(Arc::downgrade(&source));
        Registration { _source: source }
    }

    /// Reports a problem until `clear_problem` is called with its name. See [`Report::problem`].
    pub fn set_problem(
        &self,
        name: &'static str,
        text: impl Into<String>,
        remedy: impl Into<String>,
    ) {
        let problem = Problem { name, text: text.into(), remedy: remedy.into() };
        self.lock().problems.insert(name, problem);
    }

    /// Ends the problem of this name, if there is one.
    pub fn clear_problem(&self, name: &str) {
        self.lock().problems.remove(name);
    }

    /// Reads all series and sources.
    #[must_use]
    pub fn report(&self) -> Report {
        let mut report = Report::default();
        let registry = self.lock();
        for ((_, labels), (metric, series)) in &registry.series {
            report.series(metric, labels, series);
        }
        report.problems.extend(registry.problems.values().cloned());
        let sources: Vec<_> = registry.sources.iter().filter_map(Weak::upgrade).collect();
        // A source may use the monitor.
        drop(registry);

        for source in sources {
            source(&mut report);
        }
        report
    }

    fn lock(&self) -> MutexGuard<'_, Registry> {
        self.0.lock()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn histograms_are_cumulative_and_labels_are_escaped() {
        let monitor = Monitor::default();
        let series = monitor.series(&Metric::histogram("a_seconds", "A."), &[("b", "\"\\\n")]);
        for millis in [1, 3, 60_000] {
            series.observe(Duration::from_millis(millis));
        }
        let text = monitor.report().text();
        for line in [
            "# TYPE a_seconds histogram",
            r#"a_seconds_bucket{b="\"\\\n",le="0.002"} 1"#,
            r#"a_seconds_bucket{b="\"\\\n",le="8.192"} 2"#,
            r#"a_seconds_bucket{b="\"\\\n",le="+Inf"} 3"#,
            r#"a_seconds_sum{b="\"\\\n"} 60.004"#,
            r#"a_seconds_count{b="\"\\\n"} 3"#,
        ] {
            assert!(text.lines().any(|found| found == line), "{line} is not in {text}");
        }
    }

    #[test]
    fn bounds_are_printed_as_kubernetes_does() {
        let monitor = Monitor::default();
        let metric = Metric::histogram_with_bounds("a", "A.", &[5, 100, 1_000, 1_250, 60_000]);
        monitor.series(&metric, &[]);
        let text = monitor.report().text();
        let shown: Vec<_> = text.lines().filter_map(|line| line.split('"').nth(1)).collect();
        assert_eq!(shown, ["0.005", "0.1", "1", "1.25", "60", "+Inf"]);
    }

    #[test]
    fn a_problem_lasts_until_it_is_cleared_or_its_source_is_dropped() {
        let monitor = Monitor::default();
        monitor.set_problem("set", "text", "remedy");
        let registration = monitor.register(|report| report.problem("read", "text", "remedy"));
        let text = monitor.report().text();
        assert!(text.contains("rutter_problem{name=\"read\"} 1\nrutter_problem{name=\"set\"} 1\n"));

        monitor.clear_problem("set");
        drop(registration);
        assert_eq!(monitor.report().problems, []);
    }
}
