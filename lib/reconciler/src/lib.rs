//! One interface for the controllers, which have no state, and the scheduler, whose cache is owned
//! here. The leader and the debugger make their decisions through it. This crate is pure.
#![cfg_attr(not(test), warn(clippy::let_underscore_must_use, clippy::unused_result_ok))]
pub mod cluster_model;

use controllers::framework::admission::{Admission, OpenQuestion};
use controllers::framework::controller::Controller;
use controllers::framework::quota;
use model::decision::Decision;
use model::object::key::Key;
use model::watch_event::WatchEvent;
use scheduler::Cache;
use store::context::Context;
use store::view::View;

/// The actor of the scheduler's commands. A stock kube-scheduler has the same user name.
pub const SCHEDULER_ACTOR: &str = "system:kube-scheduler";

/// The actor of the member's own commands: ticks, node liveness and tokens.
pub const MEMBER_ACTOR: &str = "system:rutter:control";

/// A controller, or the scheduler with its cache.
#[derive(Clone, Debug)]
pub enum Reconciler {
    Controller(Controller),
    Scheduler(Box<Cache>),
}

impl Reconciler {
    /// Returns all controllers and the scheduler with an empty cache.
    #[must_use]
    pub fn builtin() -> Vec<Self> {
        let controllers = controllers::all().iter().copied().map(Self::Controller);
        controllers.chain([Self::Scheduler(Box::default())]).collect()
    }

    /// The first word of `Command::agent` in the log.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::Controller(controller) => controller.name,
            Self::Scheduler(_) => scheduler::NAME,
        }
    }

    /// Returns the commands to submit for `key`, including their quota charges.
    #[must_use]
    pub fn decide(&mut self, context: Context<'_>, key: &Key) -> Decision {
        self.decide_with(&Admission::of(context.view), context, key).0
    }

    /// Like `decide`, and returns the questions of the commands that are left out. The scheduler
    /// has none, because the controller `bind_review` asks about its binds.
    #[must_use]
    pub fn decide_with(
        &mut self,
        admission: &Admission,
        context: Context<'_>,
        key: &Key,
    ) -> (Decision, Vec<OpenQuestion>) {
        match self {
            Self::Controller(controller) => controller.decision_with(admission, context, key),
            Self::Scheduler(cache) => {
                (quota::add_charges(context, key, scheduler::decide(context, cache)), Vec::new())
            }
        }
    }

    #[must_use]
    pub fn is_scheduler(&self) -> bool {
        matches!(self, Self::Scheduler(_))
    }

    /// The value of `Command::actor` in the log.
    #[must_use]
    pub fn actor(&self) -> Box<str> {
        match self {
            Self::Controller(controller) => format!("system:controller:{}", controller.name).into(),
            Self::Scheduler(_) => SCHEDULER_ACTOR.into(),
        }
    }

    #[must_use]
    pub fn affected_keys(&self, event: &WatchEvent, view: &View) -> Vec<Key> {
        match self {
            Self::Controller(controller) => (controller.keys)(event, view),
            Self::Scheduler(_) => scheduler::keys(event),
        }
    }

    #[must_use]
    pub fn all_keys(&self, view: &View) -> Vec<Key> {
        match self {
            Self::Controller(controller) => (controller.all)(view),
            Self::Scheduler(_) => vec![scheduler::key()],
        }
    }
}

/// Returns the reconciler and the key that `Command::agent` names.
pub fn origin<'a>(
    agent: &str,
    reconcilers: &'a mut [Reconciler],
) -> Option<(&'a mut Reconciler, Key)> {
    let (name, key) = agent.split_once(' ')?;
    let reconciler = reconcilers.iter_mut().find(|reconciler| reconciler.name() == name)?;
    let (resource, rest) = key.split_once('/')?;
    let (namespace, name) = rest.split_once('/').unwrap_or(("", rest));
    Some((reconciler, Key::new(resource, namespace, name)))
}
