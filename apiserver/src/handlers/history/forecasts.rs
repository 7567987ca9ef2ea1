//! Serves Forecasts: what would happen after a change.
use super::reading::with_past;
use super::transactions::{draft_for_forecast, read, respond};
use crate::http::request::Response;
use crate::resource::ResourceRequest;
use api::kinds::apiregistration::api_service::is_builtin_group;
use api::status::Status;
use api::typed::AnyObject;
use debugger::forecast::{ForecastSpec, Request, forecast};
use debugger::limits::FORECAST_TIME_MAX;
use debugger::past::Past;
use serde_json::Value;

/// Answers a question of `rutter forecast`.
///
/// # Errors
/// 400 for the spec, 404 for its object, or the refusal of an object to apply.
pub async fn create(request: &ResourceRequest) -> Result<Response, Status> {
    let (name, spec): (_, ForecastSpec) = read(request).await?;
    let (draft, custom) = match &spec {
        ForecastSpec::Apply(objects) => {
            // A custom object may need a conversion webhook, and its operator does not run.
            let (builtin, custom): (Vec<_>, Vec<_>) = objects.iter().cloned().partition(is_builtin);
            (Some(Box::pin(draft_for_forecast(request, builtin)).await?), custom.len())
        }
        _ => (None, 0),
    };

    let namespace = request.target.namespace.clone();
    // The member has two threads for the past, and forecasts must leave one to the other readers.
    let turn = request.seat.wait_for(request.state.forecasts.acquire(&request.holder, 1)).await?;
    let answered = with_past(request, move |past| {
        let _turn = turn;
        let began = rt::now();
        let is_late = &|| rt::now().since(began) > FORECAST_TIME_MAX;
        let present = draft.as_ref().map_or(past.present, |draft| &*draft.base);
        let writes = draft.as_ref().map(|draft| draft.writes()).unwrap_or_default();
        let request = Request { namespace: &namespace, spec: &spec, writes, is_late };
        forecast(Past { present, ..past }, request)
    });
    let mut status = answered.await?;
    if custom > 0 {
        status.sentences.push(format!("Objects of custom kinds are left out: {custom}."));
    }
    respond(request, &name, &status)
}

fn is_builtin(object: &Value) -> bool {
    let group = AnyObject::new(object).api_version().split_once('/');
    group.is_none_or(|(group, _)| is_builtin_group(group))
}
