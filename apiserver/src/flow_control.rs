//! API Priority and Fairness (KEP-1040): finds the flow schema and priority level of a request, and
//! the seats that it needs. `seat` waits for them.
pub(crate) mod metrics;
pub(crate) mod queues;
pub(crate) mod seat;

use crate::flow_control::metrics::FlowMetrics;
use crate::flow_control::queues::SeatClaim;
use crate::flow_control::seat::{Demand, Dispatcher};
use crate::http::request::Response;
use crate::limits::{LIST_OBJECTS_PER_SEAT, REQUEST_SEATS_MAX, SEATS, UNCLASSIFIED_SEATS};
use crate::request::context::RequestContext;
use api::flow_control::priority_level::{Limits, shares};
use api::flow_control::{Distinguisher, FlowSchema, LEVELS, Requester, SCHEMAS};
use api::typed::flowcontrol_v1::PriorityLevelConfiguration;
use api::user::UserInfo;
use consensus::Member;
use hyper::header::HeaderName;
use model::object::Uid;
use parking_lot::Mutex;
use serde_json::Value;
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;
use store::view::{ResourceSubset, View};

const SCHEMA: HeaderName = HeaderName::from_static("x-kubernetes-pf-flowschema-uid");
const LEVEL: HeaderName = HeaderName::from_static("x-kubernetes-pf-prioritylevel-uid");

/// The level of requests that match no schema, which happens only if `catch-all` was deleted.
const UNCLASSIFIED: Uid = Uid(0);

/// The flow control of one server.
#[derive(Default)]
pub struct FlowControl {
    configuration: Mutex<Arc<Configuration>>,
    pub dispatcher: Arc<Dispatcher>,
}

/// The flow schemas and priority levels of a view.
#[derive(Default)]
pub struct Configuration {
    part: ResourceSubset,
    /// In matching order, without the schemas whose level does not exist.
    pub schemas: Vec<Arc<Schema>>,
    pub levels: BTreeMap<Arc<str>, Level>,
}

#[derive(Clone, Copy)]
pub struct Level {
    pub uid: Uid,
    pub limits: Limits,
    exempt: bool,
}

/// A flow schema with its level.
pub struct Schema {
    pub rules: FlowSchema,
    pub metrics: Arc<FlowMetrics>,
    uid: Uid,
    level: Level,
    /// The uids of the schema and of the level.
    uids: Arc<[String; 2]>,
}

impl FlowControl {
    /// The configuration in the member's newest view.
    pub fn configuration(&self, member: &Member) -> Arc<Configuration> {
        let mut current = self.configuration.lock();
        // Read under the lock, so that the queues never return to an older configuration.
        let view = member.view();
        if !current.part.is_current(&view) {
            *current = Arc::new(Configuration::read(&view, &current));
            let levels = current.levels.values().map(|level| (level.uid, level.limits));
            let limits = levels.chain([(UNCLASSIFIED, unclassified().limits)]).collect();
            self.dispatcher.change(|queues| queues.configure(&limits));
        }
        current.clone()
    }

    /// The first schema that matches the request.
    fn classify(&self, member: &Member, context: &RequestContext) -> Option<Arc<Schema>> {
        let facts = context.facts();
        let requester = Requester { user: facts.user, groups: facts.groups };
        let configuration = self.configuration(member);
        let mut schemas = configuration.schemas.iter();
        schemas.find(|schema| schema.rules.matches(requester, &facts.request)).cloned()
    }

    /// Classifies a request that reads this many objects, and returns what it needs.
    pub fn demand(&self, member: &Member, context: &mut RequestContext, objects: usize) -> Demand {
        let schema = self.classify(member, context);
        let schema = schema.as_deref();
        context.flow_uids = schema.map(|schema| schema.uids.clone());

        let holder = context.flow_holder();
        let mut flow = DefaultHasher::new();
        schema.map(|schema| schema.uid.0).hash(&mut flow);
        match schema.map_or(Some(Distinguisher::User), |schema| schema.rules.distinguisher) {
            Some(Distinguisher::User) => holder.hash(&mut flow),
            Some(Distinguisher::Namespace) => {
                context.target.as_ref().map(|target| &target.namespace).hash(&mut flow);
            }
            None => {}
        }

        let level = schema.map_or_else(unclassified, |schema| schema.level);
        // As in Kubernetes, one request takes at most 15 % of its level.
        let widest = (level.limits.nominal * 15).div_ceil(100).clamp(1, REQUEST_SEATS_MAX);
        let seats = objects.div_ceil(LIST_OBJECTS_PER_SEAT).clamp(1, widest);
        // No configuration locks administrators out, so they can always delete a bad one.
        let exempt = level.exempt || context.actor().is_some_and(UserInfo::is_administrator);
        Demand {
            dispatcher: self.dispatcher.clone(),
            metrics: schema.map_or_else(Arc::default, |schema| schema.metrics.clone()),
            claim: (!exempt).then(|| SeatClaim { level: level.uid, flow: flow.finish(), seats }),
            holder,
            mutating: context.mutating(),
        }
    }

    /// Adds the uids of the request's flow schema and priority level to the response.
    #[must_use]
    pub fn add_headers(
        &self,
        member: &Member,
        context: &RequestContext,
        response: Response,
    ) -> Response {
        if context.actor().is_none() || context.long_running() && context.verb != "watch" {
            return response;
        }
        let classify = || Some(self.classify(member, context)?.uids.clone());
        match context.flow_uids.clone().or_else(classify).as_deref() {
            Some([schema, level]) => response.with(SCHEMA, schema).with(LEVEL, level),
            None => response,
        }
    }
}

impl Configuration {
    /// Schemas keep the counters that they had in `previous`.
    fn read(view: &View, previous: &Self) -> Self {
        let stored: Vec<_> = view.list(LEVELS, None).map(|level| (level, level.value())).collect();
        let all_shares =
            stored.iter().map(|(_, level)| shares(PriorityLevelConfiguration::new(level))).sum();
        let level = |uid: Uid, level: &Value| {
            let level = PriorityLevelConfiguration::new(level);
            let exempt = level.spec().r#type() == "Exempt";
            Level { uid, limits: Limits::of(level, SEATS, all_shares), exempt }
        };
        let levels: BTreeMap<Arc<str>, Level> = stored
            .iter()
            .map(|(object, value)| (object.key.name.clone(), level(object.uid, value)))
            .collect();

        let counters: BTreeMap<_, _> =
            previous.schemas.iter().map(|old| ((old.uid, old.level.uid), &old.metrics)).collect();
        let mut schemas = Vec::new();
        for object in view.list(SCHEMAS, None) {
            let rules = FlowSchema::of(&object.value());
            let Some(&level) = levels.get(&*rules.level) else { continue };
            let metrics = counters.get(&(object.uid, level.uid)).copied().cloned();
            schemas.push(Arc::new(Schema {
                rules,
                metrics: metrics.unwrap_or_default(),
                uid: object.uid,
                level,
                uids: Arc::new([object.uid.to_string(), level.uid.to_string()]),
            }));
        }
        // The list is ordered by name, which breaks ties.
        schemas.sort_by_key(|schema| schema.rules.precedence);
        Self { part: view.part(&[SCHEMAS, LEVELS]), schemas, levels }
    }
}

fn unclassified() -> Level {
    let nominal = UNCLASSIFIED_SEATS;
    let limits = Limits { nominal, lendable: 0, upper: nominal, flow_queue: 0, level_queue: 0 };
    Level { uid: UNCLASSIFIED, limits, exempt: false }
}
