//! Authorizes the handler of a request. `handlers/dispatch.rs` runs only the handler in a `Permit`,
//! and only this file makes one. So no handler runs with the permissions of another.
use crate::authorization::{authorize, evaluate};
use crate::request::attributes;
use crate::request::handler::Handler;
use crate::request::info::RequestInfo;
use crate::request::options::{Parameters, write_options};
use crate::state::ServerState;
use api::authorization::AuthorizationAttributes;
use api::status::Status;
use api::user::UserInfo;
use std::sync::Arc;

/// A handler that the request's user may run.
pub(crate) struct Permit {
    handler: Handler,
    rule: Arc<str>,
}

impl Permit {
    /// Checks each permission that `handler` needs on `target`. `fields` are the terms that the
    /// request's field selector requires.
    ///
    /// # Errors
    /// As `authorize`.
    pub(crate) async fn obtain(
        state: &ServerState,
        user: &UserInfo,
        handler: Handler,
        target: &RequestInfo,
        query: &Parameters,
        fields: &[(String, String)],
    ) -> Result<Self, Status> {
        let attributes = attributes::of(target, handler.verb().as_str(), fields);
        let rule = match authorize(state, user, &attributes).await {
            // A preview writes nothing, so the right to ask for forecasts covers it.
            Err(denial) if is_preview(handler, target, query) => {
                let forecast = AuthorizationAttributes { resource: "forecasts", ..attributes };
                evaluate(state, user, &forecast).await?.map_err(|_| denial)?
            }
            answer => answer?,
        };
        if let Some(verb) = handler.second_verb() {
            let second = AuthorizationAttributes { verb: verb.as_str(), ..attributes };
            authorize(state, user, &second).await?;
        }
        Ok(Self { handler, rule })
    }

    pub(crate) fn handler(&self) -> Handler {
        self.handler
    }

    /// The rule that allows the handler's verb.
    pub(crate) fn rule(&self) -> Arc<str> {
        self.rule.clone()
    }
}

/// Whether the request is the dry run of a Transaction or a Restore. Their handler reads the
/// parameter with the same function.
fn is_preview(handler: Handler, target: &RequestInfo, query: &Parameters) -> bool {
    handler == Handler::Create
        && target.group == api::history::GROUP
        && matches!(&*target.resource, "transactions" | "restores")
        && write_options("CreateOptions", query).is_ok_and(|options| options.dry_run)
}
