//! The flags that protect a node's resources and stop its pods at a shutdown. They have the names
//! and the syntax of the kubelet's flags and configuration.
use crate::failure::Failure;
use api::quantity::Quantity;
use node::agent::pressure::Signal;
use node::agent::resource_settings::{ContainerSettings, ResourceSettings, Threshold};
use node::runtime::PidLimit;
use node_linux::limits::{BRIDGE_PODS_MAX, LOG_FILE_MAX};
use std::collections::BTreeMap;
use std::time::Duration;

/// The largest limit that Linux accepts for a cgroup (`PID_MAX_LIMIT`).
const PIDS_MAX: i64 = 1 << 22;

#[derive(Debug, clap::Args)]
pub(crate) struct ResourceFlags {
    /// The most pods on a node, up to 1000. More than 253 need a cluster that was founded with
    /// --node-cidr-mask-size 23 or less. Default: 110.
    #[arg(long, value_name = "COUNT")]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=BRIDGE_PODS_MAX))]
    max_pods: Option<u64>,
    /// The most processes and threads of a new pod; -1 for no limit. Default: 4096 for each of its
    /// containers.
    #[arg(long, value_name = "COUNT", allow_negative_numbers = true)]
    #[arg(value_parser = clap::value_parser!(i32).range(-1..=PIDS_MAX))]
    pod_max_pids: Option<i32>,
    /// The size at which a container's log is rotated. One older file is kept. Default and minimum:
    /// 10Mi.
    #[arg(long, value_name = "SIZE", value_parser = log_file_bytes)]
    container_log_max_size: Option<u64>,
    /// Give the seccomp profile RuntimeDefault to each container that names none.
    #[arg(long)]
    seccomp_default: bool,
    /// Evict pods at once below these thresholds, such as
    /// 'memory.available<200Mi,nodefs.available<10%'. It replaces all defaults: 100Mi of memory,
    /// 10% of a disk but at most 1Gi, 5% of its inodes but at most 100k, and 5% of the PIDs.
    #[arg(long, value_name = "THRESHOLDS", value_parser = thresholds)]
    eviction_hard: Option<Typed<BTreeMap<Signal, Threshold>>>,
    /// Evict pods when these thresholds have been met for their grace periods.
    #[arg(long, value_name = "THRESHOLDS", value_parser = thresholds)]
    eviction_soft: Option<Typed<BTreeMap<Signal, Threshold>>>,
    /// The grace period of each soft threshold, such as memory.available=1m30s.
    #[arg(long, value_name = "PERIODS", value_parser = periods)]
    eviction_soft_grace_period: Option<Typed<BTreeMap<Signal, Duration>>>,
    /// The longest grace period of a pod that a soft threshold evicts. Default: 0.
    #[arg(long, value_name = "SECONDS")]
    eviction_max_pod_grace_period: Option<u32>,
    /// How long a pressure condition keeps new pods away after its cause has ended. Default: 5m.
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    eviction_pressure_transition_period: Option<Typed<Duration>>,
    /// Remove unused images when the disk is fuller than this; 100 turns that off. Default: 85, but
    /// only if less than 4Gi is free.
    #[arg(long, value_name = "PERCENT", value_parser = clap::value_parser!(u8).range(..=100))]
    image_gc_high_threshold: Option<u8>,
    /// Remove unused images until the disk is this full. Default: 80, or until 6Gi is free.
    #[arg(long, value_name = "PERCENT", value_parser = clap::value_parser!(u8).range(..=100))]
    image_gc_low_threshold: Option<u8>,
    /// How long an unused image stays at least. Default: 2m.
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    minimum_image_ttl_duration: Option<Typed<Duration>>,
    /// Resources that pods cannot request, such as cpu=200m,memory=1Gi. Default: 10% of the memory,
    /// at least 128Mi and at most 1Gi.
    #[arg(long, value_name = "RESOURCES", value_parser = reservation)]
    system_reserved: Option<Typed<Reservation>>,
    /// Further resources that pods cannot request. They are added to --system-reserved.
    #[arg(long, value_name = "RESOURCES", value_parser = reservation)]
    kube_reserved: Option<Typed<Reservation>>,
    /// The time for pods to stop when the machine shuts down; 0s turns that off. Default: 45s.
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    shutdown_grace_period: Option<Typed<Duration>>,
    /// The last part of that time, in which critical pods stop. Default: 10s, or a third if that is
    /// less.
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    shutdown_grace_period_critical_pods: Option<Typed<Duration>>,
}

/// The value of a flag, with the text that a child process gets.
#[derive(Clone, Debug)]
struct Typed<T> {
    text: String,
    value: T,
}

/// The resources of --system-reserved or --kube-reserved.
#[derive(Clone, Copy, Debug, Default)]
struct Reservation {
    millicores: u64,
    memory_bytes: Option<u64>,
    disk_bytes: u64,
}

impl<T: Clone> Typed<T> {
    fn text(&self) -> String {
        self.text.clone()
    }

    fn value(&self) -> T {
        self.value.clone()
    }
}

impl ResourceFlags {
    pub(crate) fn settings(&self) -> Result<ResourceSettings, Failure> {
        let mut settings = ResourceSettings::default();
        self.set_thresholds(&mut settings)?;
        self.set_images(&mut settings)?;
        self.set_reserved(&mut settings);

        let total =
            self.shutdown_grace_period.as_ref().map_or(settings.shutdown_grace, Typed::value);
        let critical = self.shutdown_grace_period_critical_pods.as_ref().map(Typed::value);
        let critical = critical.unwrap_or(settings.shutdown_grace_critical.min(total / 3));
        if critical > total {
            let error =
                "--shutdown-grace-period-critical-pods is longer than --shutdown-grace-period";
            return Err(Failure::new(error, "it is a part of that time, so raise the other flag"));
        }
        Ok(ResourceSettings {
            pods_max: self.max_pods.unwrap_or(settings.pods_max),
            containers: ContainerSettings {
                pod_pids: self.pod_max_pids.map(pid_limit),
                log_file_bytes: self.container_log_max_size,
                seccomp_default: self.seccomp_default,
            },
            shutdown_grace: total,
            shutdown_grace_critical: critical,
            ..settings
        })
    }

    /// The same flags for a child process.
    pub(crate) fn arguments(&self) -> Vec<String> {
        let percent = |percent: Option<u8>| percent.map(|percent| percent.to_string());
        let seconds = self.eviction_max_pod_grace_period.map(|seconds| seconds.to_string());
        let flags = [
            ("max-pods", &self.max_pods.map(|count| count.to_string())),
            ("pod-max-pids", &self.pod_max_pids.map(|count| count.to_string())),
            ("container-log-max-size", &self.container_log_max_size.map(|bytes| bytes.to_string())),
            ("eviction-hard", &self.eviction_hard.as_ref().map(Typed::text)),
            ("eviction-soft", &self.eviction_soft.as_ref().map(Typed::text)),
            (
                "eviction-soft-grace-period",
                &self.eviction_soft_grace_period.as_ref().map(Typed::text),
            ),
            ("eviction-max-pod-grace-period", &seconds),
            (
                "eviction-pressure-transition-period",
                &self.eviction_pressure_transition_period.as_ref().map(Typed::text),
            ),
            ("image-gc-high-threshold", &percent(self.image_gc_high_threshold)),
            ("image-gc-low-threshold", &percent(self.image_gc_low_threshold)),
            (
                "minimum-image-ttl-duration",
                &self.minimum_image_ttl_duration.as_ref().map(Typed::text),
            ),
            ("system-reserved", &self.system_reserved.as_ref().map(Typed::text)),
            ("kube-reserved", &self.kube_reserved.as_ref().map(Typed::text)),
            ("shutdown-grace-period", &self.shutdown_grace_period.as_ref().map(Typed::text)),
            (
                "shutdown-grace-period-critical-pods",
                &self.shutdown_grace_period_critical_pods.as_ref().map(Typed::text),
            ),
        ];
        let set = flags.iter().filter_map(|(flag, value)| Some((flag, value.as_ref()?)));
        let switches = self.seccomp_default.then(|| "--seccomp-default".to_owned());
        set.map(|(flag, value)| format!("--{flag}={value}")).chain(switches).collect()
    }

    fn set_thresholds(&self, settings: &mut ResourceSettings) -> Result<(), Failure> {
        if let Some(hard) = &self.eviction_hard {
            settings.hard = hard.value();
        }
        let periods = self.eviction_soft_grace_period.as_ref().map_or_default(Typed::value);
        for (signal, threshold) in self.eviction_soft.as_ref().map_or_default(Typed::value) {
            let name = signal.name();
            let period = periods.get(&signal).ok_or_else(|| {
                let error = format!("the soft threshold of {name} has no grace period");
                Failure::new(error, format!("add --eviction-soft-grace-period {name}=1m"))
            })?;
            settings.soft.insert(signal, (threshold, *period));
        }

        let seconds = self.eviction_max_pod_grace_period.unwrap_or(0);
        settings.soft_pod_grace_max = Duration::from_secs(seconds.into());
        let period = self.eviction_pressure_transition_period.as_ref().map(Typed::value);
        settings.transition_period = period.unwrap_or(settings.transition_period);
        Ok(())
    }

    fn set_images(&self, settings: &mut ResourceSettings) -> Result<(), Failure> {
        let age = self.minimum_image_ttl_duration.as_ref().map(Typed::value);
        settings.image_age_min = age.unwrap_or(settings.image_age_min);

        let (high, low) = match (self.image_gc_high_threshold, self.image_gc_low_threshold) {
            (None, None) => return Ok(()),
            (high, low) => (high.unwrap_or(85), low.unwrap_or(80)),
        };
        if low > high {
            let error = format!("the image collection would start at {high}% and end at {low}%");
            let next = "set --image-gc-low-threshold below --image-gc-high-threshold";
            return Err(Failure::new(error, next));
        }
        settings.images_start = Threshold::percent((100 - high).into());
        settings.images_target = Threshold::percent((100 - low).into());
        Ok(())
    }

    /// Adds both reservations, because the agent has no cgroup apart from the system.
    fn set_reserved(&self, settings: &mut ResourceSettings) {
        let system = self.system_reserved.as_ref().map_or_default(Typed::value);
        let kube = self.kube_reserved.as_ref().map_or_default(Typed::value);
        settings.reserved_millicores = system.millicores.saturating_add(kube.millicores);
        settings.reserved_disk_bytes = system.disk_bytes.saturating_add(kube.disk_bytes);
        settings.reserved_memory_bytes = system.memory_bytes;
        settings.kube_reserved_memory_bytes = kube.memory_bytes.unwrap_or(0);
    }
}

fn reservation(text: &str) -> Result<Typed<Reservation>, &'static str> {
    let mut value = Reservation::default();
    for item in items(text) {
        let (resource, amount) = item.split_once('=').unwrap_or((item, ""));
        let (total, amount) = match (resource, thousandths(amount)) {
            ("cpu", Some(amount)) => (&mut value.millicores, amount),
            ("memory", Some(amount)) => (value.memory_bytes.get_or_insert(0), amount / 1_000),
            ("ephemeral-storage", Some(amount)) => (&mut value.disk_bytes, amount / 1_000),
            _ => return Err("expected a list like cpu=200m,memory=1Gi,ephemeral-storage=1Gi"),
        };
        *total = total.saturating_add(amount);
    }
    Ok(Typed { text: text.into(), value })
}

fn thousandths(quantity: &str) -> Option<u64> {
    u64::try_from(Quantity::parse(quantity).ok()?.thousandths()).ok()
}

fn log_file_bytes(text: &str) -> Result<u64, &'static str> {
    let bytes = thousandths(text).map(|amount| amount / 1_000);
    bytes.filter(|bytes| *bytes >= LOG_FILE_MAX).ok_or("expected 10Mi or more, such as 50Mi")
}

/// As for a kubelet, a number below 1 means no limit.
fn pid_limit(count: i32) -> PidLimit {
    match u32::try_from(count) {
        Ok(count @ 1..) => PidLimit::AtMost(count),
        _ => PidLimit::Unlimited,
    }
}

fn thresholds(text: &str) -> Result<Typed<BTreeMap<Signal, Threshold>>, String> {
    by_signal(text, "<500Mi", Threshold::parse)
}

fn periods(text: &str) -> Result<Typed<BTreeMap<Signal, Duration>>, String> {
    by_signal(text, "=1m30s", model::duration::parse)
}

/// Parses a list whose items look like a signal followed by `example`.
fn by_signal<T>(
    text: &str,
    example: &str,
    parse: fn(&str) -> Option<T>,
) -> Result<Typed<BTreeMap<Signal, T>>, String> {
    let parse_item = |item: &str| {
        let (name, value) = item.split_once(&example[..1])?;
        Some((Signal::ALL.into_iter().find(|signal| signal.name() == name)?, parse(value)?))
    };
    let Some(value) = items(text).map(parse_item).collect::<Option<BTreeMap<_, _>>>() else {
        let signals = Signal::ALL.map(Signal::name).join(", ");
        return Err(format!(
            "expected memory.available{example}, with one of the signals {signals}"
        ));
    };
    Ok(Typed { text: text.into(), value })
}

fn items(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|item| !item.is_empty())
}

fn duration(text: &str) -> Result<Typed<Duration>, &'static str> {
    let value = model::duration::parse(text).ok_or("expected a duration, such as 1m30s")?;
    Ok(Typed { text: text.into(), value })
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;
    use node::agent::machine::Machine;

    #[derive(Parser)]
    struct Command {
        #[command(flatten)]
        flags: ResourceFlags,
    }

    fn settings(line: &str) -> Result<ResourceSettings, String> {
        let words = ["rutter"].into_iter().chain(line.split_whitespace());
        let flags = Command::try_parse_from(words).map_err(|error| error.to_string())?.flags;
        assert_eq!(flags.arguments().join(" "), line, "a child gets the same flags");
        flags.settings().map_err(|failure| failure.to_string())
    }

    #[test]
    fn the_kubelets_syntax_is_accepted() {
        assert_eq!(settings(""), Ok(ResourceSettings::default()));
        let line = "--eviction-hard=nodefs.available<5% --eviction-soft=memory.available<1Ki \
            --eviction-soft-grace-period=memory.available=1m --image-gc-high-threshold=90 \
            --system-reserved=cpu=0.5,memory=1Ki --shutdown-grace-period=9s";
        let soft = (Threshold::quantity(1_024), Duration::from_secs(60));
        let expected = ResourceSettings {
            hard: [(Signal::NodeBytes, Threshold::percent(5))].into(),
            soft: [(Signal::Memory, soft)].into(),
            images_start: Threshold::percent(10),
            images_target: Threshold::percent(20),
            reserved_memory_bytes: Some(1_024),
            reserved_millicores: 500,
            shutdown_grace: Duration::from_secs(9),
            shutdown_grace_critical: Duration::from_secs(3),
            ..ResourceSettings::default()
        };
        assert_eq!(settings(line), Ok(expected));
    }

    #[test]
    fn reservations_add_to_the_default_and_may_not_exceed_the_machine() {
        let machine = |line| Machine {
            cores: 2,
            memory_bytes: 16 << 30,
            resources: settings(line).expect(line),
            ..Machine::default()
        };
        let memory = |line| machine(line).allocatable().remove("memory");
        assert_eq!(
            memory("--kube-reserved=memory=100Mi"),
            memory("--system-reserved=memory=1124Mi")
        );

        for (line, resource) in [
            ("--system-reserved=cpu=2", None),
            ("--system-reserved=cpu=2 --kube-reserved=cpu=1m", Some("cpu")),
            ("--kube-reserved=memory=17Gi", Some("memory")),
        ] {
            assert_eq!(machine(line).overreserved_resource(), resource, "{line}");
        }
    }

    #[test]
    fn a_wrong_value_is_named() {
        for (line, named) in [
            ("--eviction-hard=disk<1Gi", "disk<1Gi"),
            ("--eviction-hard=memory.available>1Gi", "memory.available>1Gi"),
            ("--eviction-soft=pid.available<5%", "pid.available has no grace period"),
            ("--image-gc-high-threshold=50", "start at 50% and end at 80%"),
            ("--system-reserved=memory=-1", "memory=-1"),
            ("--shutdown-grace-period=soon", "soon"),
            ("--shutdown-grace-period-critical-pods=1h", "is longer than"),
        ] {
            assert!(settings(line).is_err_and(|error| error.contains(named)), "{line}");
        }
    }
}
