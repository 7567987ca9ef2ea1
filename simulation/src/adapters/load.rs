//! The CPU and memory usage of simulated containers. All containers of a namespace with the command
//! `serve MILLICORES` share that load equally, on whichever machines they run. Other containers are
//! idle.
use crate::world::clock::Nanos;
use crate::world::trace::Node;
use node::runtime::Counters;
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::sync::Arc;

const IDLE: Counters = Counters { cpu_nanos: 0, memory_bytes: 1 << 20 };
const SERVER_MEMORY_BYTES: u64 = 16 << 20;

/// A handle that all machines of a cluster share.
#[derive(Clone, Default)]
pub struct Load(Arc<Mutex<LoadState>>);

#[derive(Default)]
struct LoadState {
    /// The counters include the CPU time up to this moment.
    until: Nanos,
    /// The CPU time of the containers, by machine and id, that share each load of (namespace,
    /// millicores).
    servers: BTreeMap<(String, u64), BTreeMap<(Node, String), u64>>,
    machines: BTreeMap<Node, u64>,
}

impl Load {
    /// Advances the counters to `now`.
    fn at(&self, now: Nanos) -> MutexGuard<'_, LoadState> {
        let mut state = self.0.lock();
        let LoadState { until, servers, machines } = &mut *state;
        let elapsed = now - std::mem::replace(until, now);
        for ((_, millicores), containers) in servers {
            let share = elapsed / 1_000 * millicores / containers.len().max(1) as u64;
            for ((machine, _), nanos) in containers {
                *nanos += share;
                *machines.entry(*machine).or_default() += share;
            }
        }
        state
    }

    pub(crate) fn start(
        &self,
        now: Nanos,
        machine: Node,
        id: &str,
        namespace: &str,
        command: &[String],
    ) {
        if let [program, millicores] = command
            && let ("serve", Ok(millicores)) = (program.as_str(), millicores.parse::<u16>())
        {
            self.at(now)
                .servers
                .entry((namespace.into(), millicores.into()))
                .or_default()
                .insert((machine, id.into()), 0);
        }
    }

    /// Moves the container's share to the others.
    pub(crate) fn stop(&self, now: Nanos, machine: Node, id: &str) {
        for containers in self.at(now).servers.values_mut() {
            containers.remove(&(machine, id.into()));
        }
    }

    pub(crate) fn of_container(&self, now: Nanos, machine: Node, id: &str) -> Counters {
        let state = self.at(now);
        let nanos =
            state.servers.values().find_map(|containers| containers.get(&(machine, id.into())));
        nanos.map_or(IDLE, |&cpu_nanos| Counters { cpu_nanos, memory_bytes: SERVER_MEMORY_BYTES })
    }

    pub(crate) fn machine_cpu_nanos(&self, now: Nanos, machine: Node) -> u64 {
        self.at(now).machines.get(&machine).copied().unwrap_or(0)
    }
}
