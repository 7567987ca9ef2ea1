//! The settings for which kube-apiserver and kube-controller-manager have flags of the same names.
//!
//! They are keys of the ConfigMap `kube-system/parts`, because all members must agree on them, and
//! because a controller's decision may depend only on the log. A member's flag writes its key.
use core::ops::RangeInclusive;
use core::time::Duration;
use model::object::reader::ObjectReader;

/// The default of [`NODE_PORT_RANGE`].
pub const DEFAULT_NODE_PORTS: RangeInclusive<u16> = 30_000..=32_767;

pub const NODE_PORT_RANGE: Setting<RangeInclusive<u16>> = Setting {
    key: "service-node-port-range",
    expected: "must be a range of ports, such as 30000-32767",
    parse: port_range,
};
pub const EVENT_TTL: Setting<Duration> = Setting {
    key: "event-ttl",
    // Events are swept once a minute.
    expected: "must be a duration from 1m to 365d, such as 24h",
    parse: |text| duration_within(text, 60..=365 * 24 * 3_600),
};
pub const NODE_GRACE: Setting<Duration> = Setting {
    key: "node-monitor-grace-period",
    // A node needs up to ten seconds to find another member.
    expected: "must be a duration from 10s to 1h, such as 50s",
    parse: |text| duration_within(text, 10..=3_600),
};
pub const NOT_READY_SECONDS: Setting<u32> = Setting {
    key: "default-not-ready-toleration-seconds",
    expected: "must be a number of seconds",
    parse: |text| text.parse().ok(),
};
pub const UNREACHABLE_SECONDS: Setting<u32> =
    Setting { key: "default-unreachable-toleration-seconds", ..NOT_READY_SECONDS };
pub const FINISHED_PODS: Setting<usize> = Setting {
    key: "terminated-pod-gc-threshold",
    expected: "must be a number of pods, or 0 to keep all",
    parse: |text| text.parse().ok().map(|count| if count == 0 { usize::MAX } else { count }),
};
/// Whether the objects that administrators create are approved for nodes with the runtime
/// `fallback`. Kubernetes has no such flag.
pub const APPROVE_COMMANDS: Setting<bool> = Setting {
    key: "approve-commands",
    expected: "must be true or false",
    parse: |text| text.parse().ok(),
};

/// One key of the ConfigMap, whose text stands for a `T`.
pub struct Setting<T> {
    pub key: &'static str,
    expected: &'static str,
    parse: fn(&str) -> Option<T>,
}

impl<T> Setting<T> {
    /// Returns the cluster's value, or `None` if the operator has set none. The validation of the
    /// ConfigMap has refused any text that does not parse.
    #[must_use]
    pub fn read(&self, cluster: &dyn ObjectReader) -> Option<T> {
        let config_map = cluster.get("configmaps", "kube-system", "parts")?;
        // Each new pod reads two settings, so the rest of the ConfigMap is not decoded.
        config_map.value_at(&["data", self.key]).as_str().and_then(self.parse)
    }

    /// Returns the entry that gives the setting this value.
    ///
    /// # Errors
    /// The form that `text` must have.
    pub fn entry(&self, text: &str) -> Result<Entry, &'static str> {
        (self.parse)(text).ok_or(self.expected)?;
        Ok(Entry { key: self.key, value: text.to_owned() })
    }
}

/// A key of the ConfigMap with the value that a member's flag gives it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    pub key: &'static str,
    pub value: String,
}

/// Checks a value of the ConfigMap. Returns `None` if `key` is not one of these settings.
pub(super) fn check(key: &str, text: &str) -> Option<Result<(), &'static str>> {
    let entry = match key {
        _ if key == NODE_PORT_RANGE.key => NODE_PORT_RANGE.entry(text),
        _ if key == EVENT_TTL.key => EVENT_TTL.entry(text),
        _ if key == NODE_GRACE.key => NODE_GRACE.entry(text),
        _ if key == NOT_READY_SECONDS.key => NOT_READY_SECONDS.entry(text),
        _ if key == UNREACHABLE_SECONDS.key => UNREACHABLE_SECONDS.entry(text),
        _ if key == FINISHED_PODS.key => FINISHED_PODS.entry(text),
        _ if key == APPROVE_COMMANDS.key => APPROVE_COMMANDS.entry(text),
        _ => return None,
    };
    Some(entry.map(drop))
}

fn port_range(text: &str) -> Option<RangeInclusive<u16>> {
    let (first, last) = text.split_once('-')?;
    let range = first.parse().ok()?..=last.parse().ok()?;
    (*range.start() > 0 && !range.is_empty()).then_some(range)
}

fn duration_within(text: &str, seconds: RangeInclusive<u64>) -> Option<Duration> {
    model::duration::parse(text).filter(|duration| seconds.contains(&duration.as_secs()))
}
