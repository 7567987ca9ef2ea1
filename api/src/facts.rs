//! Facts: the records that a node or the ingress proxy writes when a measurement crosses a
//! threshold. They explain failures that no change has caused (docs/guides/debugger/why.md).
//!
//! A fact of a pod or a node is a condition, which appears at the first crossing. An Ingress has no
//! conditions, so its facts are Events. Every version of Rutter can read both.
//!
//! A fact ends when its measurement has stayed below a lower threshold for its recovery time. Its
//! message keeps the figures of its beginning, so nothing is written while it holds. A pod has one
//! condition of each type, so a second container is named only after the first has recovered. All
//! facts of a pod end with the pod, and those of a node without a session keep their last state.
//!
//! No fact repeats what is recorded elsewhere: a node's pressure, its runtime and its network (its
//! conditions), `OOMKilled`, an eviction, a full claim (`VolumeConditionAbnormal`), a lack of pod
//! addresses (`FailedCreatePodSandBox`), probes, an unusable certificate or a full routing table
//! (Events of the Ingress), and a Service without ready endpoints, for which the proxy's 503 does
//! not count as a failed request.
//!
//! These are not recorded:
//!
//! - A claim that is nearly full, because a local claim shares the node's disk, and its size is no
//!   limit at which writes fail. The use of other claims is measured only for metrics.
//! - An emptyDir in memory, which counts as memory of the container that wrote the files.
//! - The limits of a whole pod, of plain processes and of containers in gVisor, because the node
//!   reads only the cgroups of single containers.
//! - Upstream DNS servers that fail. The node cannot tell a broken server from a broken domain, so
//!   any pod could cause this fact for the whole node.
//! - The expiry of the node's own certificate, because the node renews it afterwards too.
//! - The proxy's limits on connections, requests and headers, because they apply before the Ingress
//!   is known, and any client can reach them.
//! - A connection that breaks during a request with a body, or after the response's head, because
//!   the client may have caused that.
//! - Requests through HAProxy or NGINX, or directly to a Service, unless a container prints their
//!   statuses. Certificates are checked with every proxy.
mod event;
mod kind;
mod record;
mod tracker;

pub use event::{EVENT_COMPONENT, IngressFact};
pub use kind::{CONDITION_PREFIX, FactKind};
pub use record::FactRecord;
pub use tracker::{FactReading, FactTracker, Thresholds};
