//! Converts container resources into cgroup limits, and computes a pod's QoS class. Pure.
use super::spec::{Container, Pod, Quantity, Resources};
use serde::{Deserialize, Serialize};

/// Returns the quantity in thousandths, rounded up, or `None` if it is invalid.
#[must_use]
pub fn thousandths(amount: &Quantity) -> Option<i128> {
    let text = match amount {
        Quantity::Text(text) => text.clone(),
        Quantity::Number(number) => number.to_string(),
    };
    let split = text
        .find(|c: char| !(c.is_ascii_digit() || c == '.' || c == '-' || c == '+'))
        .unwrap_or(text.len());
    let (number, suffix) = text.split_at(split);
    // In thousandths: suffix as (numerator, denominator).
    let (numerator, denominator): (i128, i128) = match suffix {
        "" => (1_000, 1),
        "m" => (1, 1),
        "u" => (1, 1_000),
        "n" => (1, 1_000_000),
        "k" => (1_000_000, 1),
        "M" => (1_000_000_000, 1),
        "G" => (1_000_000_000_000, 1),
        "T" => (1_000_000_000_000_000, 1),
        "P" => (1_000_000_000_000_000_000, 1),
        "E" => (1_000_000_000_000_000_000_000, 1),
        "Ki" => (1_000 << 10, 1),
        "Mi" => (1_000 << 20, 1),
        "Gi" => (1_000 << 30, 1),
        "Ti" => (1_000 << 40, 1),
        "Pi" => (1_000 << 50, 1),
        "Ei" => (1_000 << 60, 1),
        _ => {
            let power: i32 = suffix.strip_prefix(['e', 'E'])?.parse().ok()?;
            let factor = 10_i128.checked_pow(power.unsigned_abs())?;
            if power < 0 { (1_000, factor) } else { (factor.checked_mul(1_000)?, 1) }
        }
    };
    let (whole, part) = number.split_once('.').unwrap_or((number, ""));
    let digits: i128 = format!("{whole}{part}").parse().ok()?;
    let scale = 10_i128.checked_pow(u32::try_from(part.len()).ok()?)?.checked_mul(denominator)?;
    let product = digits.checked_mul(numerator)?;
    Some(product.div_euclid(scale) + i128::from(product.rem_euclid(scale) != 0))
}

/// Returns the amount of CPU in thousandths of a core.
#[must_use]
pub fn millicores(amounts: &std::collections::BTreeMap<String, Quantity>) -> Option<u64> {
    u64::try_from(thousandths(amounts.get("cpu")?)?).ok()
}

#[must_use]
pub fn memory_bytes(amounts: &std::collections::BTreeMap<String, Quantity>) -> Option<u64> {
    u64::try_from(thousandths(amounts.get("memory")?)?.checked_add(999)? / 1_000).ok()
}

impl Resources {
    /// Returns the request for a resource, in whole units.
    #[must_use]
    pub fn requested(&self, resource: &str) -> Option<u64> {
        u64::try_from(thousandths(self.requests.get(resource)?)? / 1_000).ok()
    }
}

/// Returns the pod's request for a resource in whole units, without its overhead.
#[must_use]
pub fn requested(pod: &Pod, resource: &str) -> u64 {
    pod.spec.resources.requested(resource).unwrap_or_else(|| requested_by_containers(pod, resource))
}

/// Returns the most that the pod's containers request at one time, in whole units.
pub(crate) fn requested_by_containers(pod: &Pod, resource: &str) -> u64 {
    let of = |container: &Container| container.resources.requested(resource).unwrap_or(0);
    let inits = pod.spec.init_containers.iter();
    let running = inits.clone().filter(|init| init.is_sidecar()).chain(&pod.spec.containers);
    inits.map(of).fold(running.map(of).fold(0, u64::saturating_add), u64::max)
}

/// Returns the CFS weight of cgroup v1: 1024 for each core, and at least 2 (kubelet:
/// `MilliCPUToShares`).
#[must_use]
pub fn shares(resources: &Resources) -> u64 {
    let milli =
        millicores(&resources.requests).or_else(|| millicores(&resources.limits)).unwrap_or(0);
    (milli.saturating_mul(1_024) / 1_000).clamp(2, 262_144)
}

/// Returns the CFS quota for a period of 100 ms in microseconds, at least 1000 (kubelet:
/// `MilliCPUToQuota`).
#[must_use]
pub fn quota(resources: &Resources) -> Option<i64> {
    let milli = millicores(&resources.limits).filter(|milli| *milli > 0)?;
    i64::try_from(milli.saturating_mul(100).max(1_000)).ok()
}

/// A container's CPU and memory limits. They can change while the container runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limits {
    pub cpu_shares: u64,
    /// The CPU time in microseconds that the container may use in 100 ms.
    pub cpu_quota: Option<i64>,
    pub memory_bytes: Option<i64>,
}

impl Limits {
    /// Returns whether there is an upper limit on CPU or memory.
    #[must_use]
    pub fn is_bounded(self) -> bool {
        self.cpu_quota.is_some() || self.memory_bytes.is_some()
    }

    /// Combines each pair of amounts. The result is unlimited where one of them is.
    fn combine(self, other: Self, with: fn(i64, i64) -> i64) -> Self {
        let both = |a: Option<i64>, b: Option<i64>| Some(with(a?, b?));
        let shares = with(self.cpu_shares.cast_signed(), other.cpu_shares.cast_signed());
        Self {
            cpu_shares: shares.cast_unsigned().min(262_144),
            cpu_quota: both(self.cpu_quota, other.cpu_quota),
            memory_bytes: both(self.memory_bytes, other.memory_bytes),
        }
    }
}

#[must_use]
pub fn limits(resources: &Resources) -> Limits {
    // A limit of zero means that there is none.
    let memory_bytes = memory_bytes(&resources.limits).filter(|bytes| *bytes > 0);
    let memory_bytes = memory_bytes.and_then(|bytes| i64::try_from(bytes).ok());
    Limits { cpu_shares: shares(resources), cpu_quota: quota(resources), memory_bytes }
}

/// Returns the limits of a container's cgroup. Where it has none, it gets the pod-level one,
/// because programs such as the JVM size themselves by their own cgroup (KEP-2837).
#[must_use]
pub fn container_limits(pod: &Pod, container: &Container) -> Limits {
    let own = limits(&container.resources);
    let of_pod = limits(&pod.spec.resources);
    let names_cpu = container.resources.requests.contains_key("cpu") || own.cpu_quota.is_some();
    let cpu_limit = Resources { limits: pod.spec.resources.limits.clone(), ..Resources::default() };
    Limits {
        cpu_shares: if names_cpu { own.cpu_shares } else { shares(&cpu_limit) },
        cpu_quota: own.cpu_quota.or(of_pod.cpu_quota),
        memory_bytes: own.memory_bytes.or(of_pod.memory_bytes),
    }
}

/// Returns the limits from pod-level `resources`, with the overhead. Zero CPU shares mean the sum
/// of the containers' shares.
#[must_use]
pub fn pod_limits(pod: &Pod) -> Limits {
    let resources = &pod.spec.resources;
    let names_cpu = resources.requests.contains_key("cpu") || resources.limits.contains_key("cpu");
    let all = limits(resources).combine(overhead(pod), i64::saturating_add);
    Limits { cpu_shares: if names_cpu { all.cpu_shares } else { 0 }, ..all }
}

/// Returns the pod's overhead (KEP-688). An amount that it does not name is zero.
#[must_use]
pub fn overhead(pod: &Pod) -> Limits {
    let milli = millicores(&pod.spec.overhead).unwrap_or(0);
    let signed = |amount: u64| Some(i64::try_from(amount).unwrap_or(i64::MAX));
    Limits {
        cpu_shares: milli.saturating_mul(1_024) / 1_000,
        cpu_quota: signed(milli.saturating_mul(100)),
        memory_bytes: signed(memory_bytes(&pod.spec.overhead).unwrap_or(0)),
    }
}

/// Returns the most that the pod may use, with its overhead: its pod-level limits, or else those of
/// the containers that run at the same time (kubelet: `ResourceConfigForPod`).
#[must_use]
pub fn total_limits(pod: &Pod) -> Limits {
    let add = |sum: Limits, container: &Container| {
        sum.combine(limits(&container.resources), i64::saturating_add)
    };
    // Sidecars run beside all containers that follow them.
    let mut sidecars = overhead(pod);
    let mut peak = overhead(pod);
    for container in &pod.spec.init_containers {
        let running = add(sidecars, container);
        peak = peak.combine(running, i64::max);
        if container.is_sidecar() {
            sidecars = running;
        }
    }
    let peak = peak.combine(pod.spec.containers.iter().fold(sidecars, add), i64::max);

    let own = pod_limits(pod);
    Limits {
        cpu_shares: if own.cpu_shares == 0 { peak.cpu_shares } else { own.cpu_shares },
        cpu_quota: own.cpu_quota.or(peak.cpu_quota),
        memory_bytes: own.memory_bytes.or(peak.memory_bytes),
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Qos {
    Guaranteed,
    Burstable,
    BestEffort,
}

impl Qos {
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Guaranteed => "Guaranteed",
            Self::Burstable => "Burstable",
            Self::BestEffort => "BestEffort",
        }
    }
}

/// Returns the pod's QoS class, from CPU and memory. Pod-level resources take precedence over those
/// of containers.
#[must_use]
pub fn qos(pod: &Pod) -> Qos {
    let spec = &pod.spec;
    let own = &pod.spec.resources;
    let containers =
        spec.containers.iter().chain(&spec.init_containers).map(|container| &container.resources);
    let all: Vec<&Resources> = if own.requests.is_empty() && own.limits.is_empty() {
        containers.collect()
    } else {
        vec![own]
    };
    let set = |amount: Option<&Quantity>| amount.and_then(thousandths).filter(|amount| *amount > 0);
    let mut any = false;
    let mut guaranteed = true;
    for resources in &all {
        for name in ["cpu", "memory"] {
            let limit = set(resources.limits.get(name));
            let request = set(resources.requests.get(name)).or(limit);
            any |= limit.is_some() || request.is_some();
            guaranteed &= limit.is_some() && request == limit;
        }
    }
    match (any, guaranteed) {
        (false, _) => Qos::BestEffort,
        (true, true) => Qos::Guaranteed,
        (true, false) => Qos::Burstable,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn quantities_are_parsed_as_kubernetes_parses_them() {
        let table = [
            ("100m", Some(100)),
            ("1", Some(1_000)),
            ("0.5", Some(500)),
            ("1.0001", Some(1_001)),
            ("64Mi", Some(67_108_864_000)),
            ("1e3", Some(1_000_000)),
            ("500e-3", Some(500)),
            ("1Ei", Some(1_000 << 60)),
            ("", None),
            ("-", None),
            ("x", None),
            ("1Zi", None),
            ("9999999999999999999999999999999999999999P", None),
        ];
        for (text, expected) in table {
            assert_eq!(thousandths(&Quantity::Text(text.into())), expected, "{text}");
        }
    }

    #[test]
    fn a_container_without_a_limit_gets_that_of_its_pod() {
        let pod = json!({"metadata": {"name": "p", "namespace": "d", "uid": "u"}, "spec": {
            "resources": {"limits": {"cpu": "2", "memory": "1000"}},
            "containers": [{"name": "a"}, {"name": "b", "resources": {"limits": {"cpu": "1"}}}],
        }});
        let pod: Pod = serde_json::from_value(pod).expect("a pod");
        let found = pod.spec.containers.iter().map(|one| container_limits(&pod, one));
        let expected = [2, 1].map(|cores: i64| Limits {
            cpu_shares: cores.cast_unsigned() * 1_024,
            cpu_quota: Some(cores * 100_000),
            memory_bytes: Some(1_000),
        });
        assert_eq!(found.collect::<Vec<_>>(), expected);
    }

    #[test]
    fn the_qos_class_follows_requests_and_limits() {
        let class = |resources: serde_json::Value| {
            let pod = json!({"metadata": {"name": "p", "namespace": "d", "uid": "u"},
                "spec": {"containers": [{"name": "c", "resources": resources}]}});
            qos(&Pod::read(&pod).expect("a pod"))
        };
        assert_eq!(class(json!({})), Qos::BestEffort);
        assert_eq!(class(json!({"requests": {"cpu": "1"}})), Qos::Burstable);
        assert_eq!(class(json!({"limits": {"cpu": 1, "memory": "1Gi"}})), Qos::Guaranteed);
        assert_eq!(
            class(json!({"limits": {"cpu": 1, "memory": "1Gi"}, "requests": {"cpu": "500m"}})),
            Qos::Burstable
        );
        let whole = json!({
            "metadata": {"name": "p", "namespace": "d", "uid": "u"},
            "spec": {
                "resources": {"limits": {"cpu": 1, "memory": "1Gi"}},
                "containers": [{"name": "c"}],
            },
        });
        assert_eq!(qos(&Pod::read(&whole).expect("a pod")), Qos::Guaranteed);
    }
}
