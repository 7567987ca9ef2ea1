//! Admission of the operation CONNECT: exec, attach, port-forward and proxy. Its object is the
//! request's options, such as `PodExecOptions`.
use super::port_forward_websocket::requested_ports;
use crate::admission::AdmissionChain;
use crate::attempt::Attempt;
use crate::request::info;
use crate::request::options::Parameters;
use crate::resource::ResourceRequest;
use api::admission::request::Operation;
use api::status::Status;
use serde_json::{Value, json};

const FLAGS: [&str; 4] = ["stdin", "stdout", "stderr", "tty"];

/// Runs webhooks and policies, which may change the query of an exec or an attach.
///
/// # Errors
/// Their refusal, or 400 for an invalid port.
pub(super) async fn admit(request: &mut ResourceRequest) -> Result<(), Status> {
    let view = request.state.member().view();
    let chain = AdmissionChain::new(Attempt::new(request, &view, Operation::Connect, false, None));
    if !chain.is_dynamic() {
        return Ok(());
    }

    let mut options = options(request)?;
    let changed = !chain.mutate(&mut options).await?.is_empty();
    if changed {
        // Validating webhooks must see the options as they take effect.
        request.query = query(&options);
        options = self::options(request)?;
    }
    let chain = AdmissionChain::new(Attempt::new(request, &view, Operation::Connect, false, None));
    chain.validate(&options).await.map(drop)
}

fn options(request: &ResourceRequest) -> Result<Value, Status> {
    let ResourceRequest { kind, target, query, .. } = request;
    let body = kind.subresource(&target.subresource).map(|body| &*body.kind);
    let mut options = json!({"apiVersion": "v1", "kind": body});
    match target.subresource.as_str() {
        "proxy" => {
            let (_, path) = info::split_after_subresource(request.http.uri.path(), target);
            options["path"] = percent_encoding::percent_decode_str(path).decode_utf8_lossy().into();
        }
        "portforward" => options["ports"] = requested_ports(query)?.into(),
        subresource => {
            for flag in FLAGS.into_iter().filter(|flag| query.flag(flag)) {
                options[flag] = true.into();
            }
            if let Some(container) = query.get("container") {
                options["container"] = container.into();
            }
            if subresource == "exec" {
                options["command"] = query.all("command").collect();
            }
        }
    }
    Ok(options)
}

fn query(options: &Value) -> Parameters {
    let flags = FLAGS.into_iter().filter(|flag| options[flag] == true).map(|flag| (flag, "true"));
    let container = options["container"].as_str().map(|container| ("container", container));
    let command = options["command"].as_array().into_iter().flatten().filter_map(Value::as_str);
    flags.chain(container).chain(command.map(|argument| ("command", argument))).collect()
}
