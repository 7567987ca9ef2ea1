//! Benchmark results: throughput, latency percentiles and the server's CPU time.
use cli::failure::Failure;
use serde_json::{Value, json};

/// One round on one system.
#[derive(Clone, Debug, Default)]
pub(crate) struct Measurement {
    /// The latency of each successful operation.
    pub(crate) latencies_us: Vec<u64>,
    pub(crate) errors: u64,
    /// The first error's text.
    pub(crate) error: Option<String>,
    pub(crate) elapsed_us: u64,
    /// CPU time of all server processes while it ran; `None` if they are not known.
    pub(crate) cpu_us: Option<u64>,
}

impl Measurement {
    pub(crate) fn add(&mut self, other: Self) {
        self.latencies_us.extend(other.latencies_us);
        self.errors += other.errors;
        self.error = self.error.take().or(other.error);
    }

    pub(crate) fn operations(&self) -> u64 {
        self.latencies_us.len() as u64
    }

    /// Operations per second.
    pub(crate) fn rate(&self) -> f64 {
        ratio(self.operations() as f64 * 1e6, self.elapsed_us as f64)
    }

    pub(crate) fn cpu_us_per_op(&self) -> Option<f64> {
        self.cpu_us.map(|cpu| ratio(cpu as f64, self.operations() as f64))
    }

    /// The latency percentile in microseconds.
    pub(crate) fn percentile(&self, percent: f64) -> u64 {
        let mut sorted = self.latencies_us.clone();
        sorted.sort_unstable();
        let at = (sorted.len() as f64 * percent / 100.0).ceil() as usize;
        sorted.get(at.saturating_sub(1)).copied().unwrap_or(0)
    }

    /// Fails if no operation succeeded.
    pub(crate) fn checked(self, of: &str) -> Result<Self, Failure> {
        if self.operations() == 0 {
            let error = self.error.unwrap_or_else(|| "no operation completed in time".into());
            return Err(Failure::new(
                format!("{of}: nothing succeeded ({error})"),
                "check that the server responds, then measure again",
            ));
        }
        Ok(self)
    }
}

/// Parses `--rounds`.
pub(crate) fn parse_rounds(text: &str) -> Result<usize, String> {
    text.parse()
        .ok()
        .filter(|rounds| (1..=100).contains(rounds))
        .ok_or_else(|| "expected 1 to 100 rounds".into())
}

pub(crate) fn parse_clients(text: &str) -> Result<usize, String> {
    text.parse()
        .ok()
        .filter(|clients| (1..=10_000).contains(clients))
        .ok_or_else(|| "expected 1 to 10000 clients".into())
}

/// Medians over the rounds, with minimum and maximum for the noisiest values.
pub(crate) fn summary(rounds: &[Measurement]) -> Value {
    let all = |of: fn(&Measurement) -> f64| rounds.iter().map(of).collect::<Vec<_>>();
    let rates = all(Measurement::rate);
    let p99s = all(|m| m.percentile(99.0) as f64);
    let cpus: Option<Vec<f64>> = rounds.iter().map(Measurement::cpu_us_per_op).collect();
    let cpu = |of: fn(Vec<f64>) -> f64| cpus.clone().map(|cpus| round(of(cpus)));
    json!({
        "rounds": rounds.len(),
        "operations": rounds.iter().map(Measurement::operations).sum::<u64>(),
        "errors": rounds.iter().map(|m| m.errors).sum::<u64>(),
        "error": rounds.iter().find_map(|m| m.error.clone()),
        "seconds": round(all(|m| m.elapsed_us as f64).iter().sum::<f64>() / 1e6),
        "ops_per_second": round(median(rates.clone())),
        "ops_per_second_min": round(minimum(rates.clone())),
        "ops_per_second_max": round(maximum(rates)),
        "p50_us": median(all(|m| m.percentile(50.0) as f64)),
        "p99_us": median(p99s.clone()),
        "p99_us_min": minimum(p99s.clone()),
        "p99_us_max": maximum(p99s),
        "max_us": maximum(all(|m| m.percentile(100.0) as f64)),
        "cpu_us_per_op": cpu(median),
        "cpu_us_per_op_min": cpu(minimum),
        "cpu_us_per_op_max": cpu(maximum),
    })
}

fn minimum(numbers: Vec<f64>) -> f64 {
    numbers.into_iter().fold(f64::INFINITY, f64::min)
}

fn maximum(numbers: Vec<f64>) -> f64 {
    numbers.into_iter().fold(0.0, f64::max)
}

/// `a / b`, or 0 if `b` is not positive.
pub(crate) fn ratio(a: f64, b: f64) -> f64 {
    if b > 0.0 { a / b } else { 0.0 }
}

/// Rounds to two decimals.
pub(crate) fn round(number: f64) -> f64 {
    (number * 100.0).round() / 100.0
}

/// The median; 0 for an empty list.
pub(crate) fn median(mut numbers: Vec<f64>) -> f64 {
    numbers.sort_by(f64::total_cmp);
    numbers.get(numbers.len() / 2).copied().unwrap_or(0.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_and_rates() {
        let measured = Measurement {
            latencies_us: (1..=100).rev().collect(),
            elapsed_us: 1_000_000,
            cpu_us: Some(500),
            ..Measurement::default()
        };
        assert_eq!(
            (measured.percentile(50.0), measured.percentile(99.0), measured.percentile(100.0)),
            (50, 99, 100)
        );
        assert!(
            (measured.rate() - 100.0).abs() < 1e-9
                && measured.cpu_us_per_op().is_some_and(|cpu| (cpu - 5.0).abs() < 1e-9)
        );
        let result = summary(&[measured.clone(), Measurement { cpu_us: None, ..measured.clone() }]);
        assert!(
            result["cpu_us_per_op"].is_null()
                && result["operations"] == 200
                && result["ops_per_second"] == 100.0,
            "{result}"
        );
        assert_eq!(Measurement::default().percentile(99.0), 0);
        assert!(Measurement::default().checked("x").is_err());
        assert!((median(vec![3.0, 1.0, 2.0]) - 2.0).abs() < 1e-9);
    }
}
