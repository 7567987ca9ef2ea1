//! API Priority and Fairness (KEP-1040), classification only: two response headers name the
//! request's flow schema and priority level. Requests are not queued by priority; `max_in_flight`
//! limits them.
use crate::http::request::Response;
use crate::request::context::RequestContext;
use api::flow_control::{FlowSchema, LEVELS, Requester, SCHEMAS};
use hyper::header::HeaderName;
use std::sync::{Arc, Mutex, PoisonError};
use store::view::{ResourceSubset, View};

const SCHEMA: HeaderName = HeaderName::from_static("x-kubernetes-pf-flowschema-uid");
const LEVEL: HeaderName = HeaderName::from_static("x-kubernetes-pf-prioritylevel-uid");

/// Caches the parsed flow schemas of the most recently used view.
#[derive(Debug, Default)]
pub struct FlowClassifier(Mutex<CachedSchemas>);

#[derive(Debug, Default)]
struct CachedSchemas {
    part: ResourceSubset,
    /// In matching order: the schema, its uid, and the uid of its priority level.
    flows: Arc<[(FlowSchema, String, String)]>,
}

impl FlowClassifier {
    /// Adds the uids of the matching flow schema and its priority level to the response.
    #[must_use]
    pub fn add_headers(
        &self,
        view: &View,
        context: &RequestContext,
        response: Response,
    ) -> Response {
        if context.actor().is_none() || context.long_running() && context.verb != "watch" {
            return response;
        }
        let facts = context.facts();
        let requester = Requester { user: facts.user, groups: facts.groups };
        let flows = self.of(view);
        match flows.iter().find(|(flow, ..)| flow.matches(requester, &facts.request)) {
            Some((_, schema, level)) => response.with(SCHEMA, schema).with(LEVEL, level),
            None => response,
        }
    }

    fn of(&self, view: &View) -> Arc<[(FlowSchema, String, String)]> {
        let mut cached = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if !cached.part.is_current(view) {
            *cached =
                CachedSchemas { part: view.part(&[SCHEMAS, LEVELS]), flows: flows(view).into() };
        }
        cached.flows.clone()
    }
}

/// Skips schemas whose priority level does not exist.
fn flows(view: &View) -> Vec<(FlowSchema, String, String)> {
    let of = |schema: &Arc<model::object::Object>| {
        let flow = FlowSchema::of(&schema.value());
        let level = view.get(LEVELS, "", &flow.level)?;
        Some((flow, schema.uid.to_string(), level.uid.to_string()))
    };
    let mut flows: Vec<_> = view.list(SCHEMAS, None).filter_map(of).collect();
    flows.sort_by(|(a, ..), (b, ..)| (a.precedence, &a.name).cmp(&(b.precedence, &b.name)));
    flows
}
