//! Serves Forecasts: what would happen after a change.
use super::reading::with_past;
use crate::encoding::{decode, negotiation, object};
use crate::http::request::Response;
use crate::request::resource::ResourceRequest;
use api::status::Status;
use debugger::forecast::{ForecastSpec, Request, forecast};
use debugger::limits::FORECAST_TIME_MAX;
use hyper::header::CONTENT_TYPE;
use serde_json::json;

/// # Errors
/// 400 for the spec, or 404 for its object.
pub async fn create(request: &ResourceRequest) -> Result<Response, Status> {
    let format = negotiation::body_format(request.http.header(CONTENT_TYPE))?;
    let parse = move |bytes: &[u8]| decode::value(format, bytes);
    let object = decode::decode_blocking(format, &request.http.body, parse).await?;
    let spec: ForecastSpec = serde_json::from_value(object["spec"].clone()).map_err(|error| {
        Status::bad_request(format!("invalid spec: {error}; see `kubectl explain forecasts.spec`"))
    })?;

    let namespace = request.target.namespace.clone();
    let status = with_past(request, move |past| {
        let began = rt::now();
        let is_late = &|| rt::now().since(began) > FORECAST_TIME_MAX;
        forecast(past, Request { namespace: &namespace, spec: &spec, is_late })
    });
    let status = status.await?;
    let object = json!({
        "apiVersion": request.kind.api_version(), "kind": &*request.kind.kind,
        "metadata": {"namespace": request.target.namespace}, "status": status,
    });
    object::respond_unconverted(request.format, 201, &object)
}
