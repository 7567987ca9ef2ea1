//! Serves Forecasts: what would happen after a change.
use super::reading::with_past;
use super::transactions::{draft_for_forecast, read, respond};
use crate::authorization::evaluate;
use crate::http::request::Response;
use crate::resource::ResourceRequest;
use api::authorization::AuthorizationAttributes;
use api::kinds::apiregistration::api_service::is_builtin_group;
use api::status::Status;
use api::typed::AnyObject;
use api::typed::core_v1::Pod;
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
    let (draft, left_out, warnings) = match &spec {
        ForecastSpec::Apply(objects) => {
            let (kept, left_out) = select(request, objects).await?;
            let (draft, warnings) = Box::pin(draft_for_forecast(request, kept, objects)).await?;
            (Some(draft), left_out, warnings)
        }
        _ => (None, Vec::new(), Vec::new()),
    };
    let pods = AuthorizationAttributes {
        resource: Pod::RESOURCE,
        namespace: &request.target.namespace,
        ..AuthorizationAttributes::default()
    };
    let may_create_pods = is_allowed(request, "create", pods).await?;

    let namespace = request.target.namespace.clone();
    // The member has two threads for the past, and forecasts must leave one to the other readers.
    let turn = request.seat.wait_for(request.state.forecasts.acquire(&request.holder, 1)).await?;
    let answered = with_past(request, move |past| {
        let _turn = turn;
        let began = rt::now();
        let is_late = &|| rt::now().since(began) > FORECAST_TIME_MAX;
        let present = draft.as_ref().map_or(past.present, |draft| &*draft.base);
        let writes = draft.as_ref().map(|draft| draft.writes()).unwrap_or_default();
        let request = Request {
            namespace: &namespace,
            spec: &spec,
            writes,
            left_out,
            may_create_pods,
            is_late,
        };
        forecast(Past { present, ..past }, request)
    });
    let mut answer = answered.await?;

    let sentence = |warning: &String| format!("Warning: {}.", warning.trim_end_matches('.'));
    answer.sentences.extend(warnings.iter().map(sentence));
    answer.warnings.extend(warnings);
    respond(request, &name, &answer)
}

/// Returns the objects that the copy can take, and a text for each reason to leave one out.
///
/// An object that the caller may neither read nor apply is left out without a look at the cluster.
/// So the answer shows neither whether it exists, nor whether the caller has guessed its values.
async fn select(
    request: &ResourceRequest,
    objects: &[Value],
) -> Result<(Vec<Value>, Vec<String>), Status> {
    let kinds = request.state.kinds(&request.view());
    let mut kept = Vec::new();
    let mut left_out = Vec::new();
    // A custom object may need a conversion webhook, and its operator does not run.
    let custom = objects.iter().filter(|object| !is_builtin(object)).count();
    if custom > 0 {
        left_out.push(format!(
            "the effect of the objects of custom kinds, which are left out: {custom}"
        ));
    }

    for value in objects.iter().filter(|object| is_builtin(object)) {
        let object = AnyObject::new(value);
        // The staging refuses an unknown kind.
        let Some(kind) = kinds.by_api_version(object.api_version(), object.kind()) else {
            kept.push(value.clone());
            continue;
        };
        let namespace = match object.metadata().namespace() {
            _ if !kind.namespaced => "",
            "" => &request.target.namespace,
            namespace => namespace,
        };
        let name = object.metadata().name();
        let attributes = AuthorizationAttributes {
            group: &kind.group,
            resource: &kind.plural,
            namespace,
            name,
            ..AuthorizationAttributes::default()
        };
        if is_allowed(request, "get", attributes).await?
            || is_allowed(request, "patch", attributes).await?
        {
            kept.push(value.clone());
        } else {
            left_out
                .push(format!("the effect of {}/{name}, which you may not read", kind.singular));
        }
    }
    Ok((kept, left_out))
}

async fn is_allowed(
    request: &ResourceRequest,
    verb: &str,
    object: AuthorizationAttributes<'_>,
) -> Result<bool, Status> {
    let attributes = AuthorizationAttributes { verb, ..object };
    Ok(evaluate(&request.state, &request.user, &attributes).await?.is_ok())
}

fn is_builtin(object: &Value) -> bool {
    let group = AnyObject::new(object).api_version().split_once('/');
    group.is_none_or(|(group, _)| is_builtin_group(group))
}
