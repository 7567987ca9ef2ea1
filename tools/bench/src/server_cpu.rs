//! Measures the server's CPU time: from /proc for local processes, or from `/metrics` for a remote
//! server.
use super::process::CpuMeter;
use cli::client::ApiClient;
use hyper::Method;

/// The standard Prometheus CPU counter, in seconds. Every kube-apiserver publishes it.
const METRIC: &str = "process_cpu_seconds_total ";

/// The source of the CPU time, with its initial reading.
pub(crate) enum ServerCpu {
    Processes(CpuMeter),
    /// `before` is in microseconds. The metric covers only the process that serves the request.
    Metrics {
        target: ApiClient,
        before: u64,
    },
    Unknown,
}

impl ServerCpu {
    /// `pids` are the server's processes; empty if unknown.
    pub(crate) async fn start(target: &ApiClient, pids: &[u32]) -> Self {
        if !pids.is_empty() {
            return Self::Processes(CpuMeter::start(pids));
        }
        match read_cpu_metric(target).await {
            Some(before) => Self::Metrics { target: target.clone(), before },
            None => Self::Unknown,
        }
    }

    /// CPU microseconds since the start, if available.
    pub(crate) async fn used_us(&self) -> Option<u64> {
        match self {
            Self::Processes(meter) => meter.used_us(),
            Self::Metrics { target, before } => {
                Some(read_cpu_metric(target).await?.saturating_sub(*before))
            }
            Self::Unknown => None,
        }
    }
}

async fn read_cpu_metric(target: &ApiClient) -> Option<u64> {
    let (status, page) =
        target.connect().await.ok()?.call(Method::GET, "/metrics", None).await.ok()?;
    if status == 200 { cpu_us(&String::from_utf8_lossy(&page)) } else { None }
}

fn cpu_us(page: &str) -> Option<u64> {
    let seconds: f64 =
        page.lines().find_map(|line| line.strip_prefix(METRIC))?.trim().parse().ok()?;
    Some((seconds * 1e6) as u64)
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_cpu_time_is_parsed_from_the_metrics() {
        let page = "# TYPE process_cpu_seconds_total counter\nprocess_cpu_seconds_total 12.5\n";
        assert_eq!((super::cpu_us(page), super::cpu_us("x 1\n")), (Some(12_500_000), None));
    }
}
