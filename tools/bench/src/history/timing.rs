//! Times the reads of `rutter-bench history`.
use super::recording;
use crate::measure::{Measurement, round};
use cli::failure::Failure;
use serde_json::{Value, json};

pub(super) fn timed<T, E: std::fmt::Display>(
    measured: &mut Measurement,
    read: impl FnOnce() -> Result<T, E>,
) -> Result<T, Failure> {
    let started = rt::now();
    let found = read();
    measured.latencies_us.push(rt::now().since(started).as_micros() as u64);
    found.map_err(recording::failure)
}

pub(super) fn latencies(measured: &Measurement) -> Value {
    let ms = |percent| round(measured.percentile(percent) as f64 / 1e3);
    json!({"p50_ms": ms(50.0), "p99_ms": ms(99.0)})
}
