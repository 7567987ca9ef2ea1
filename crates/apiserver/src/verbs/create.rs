//! POST of a collection: a new object under the condition that there is none of its name.
use crate::admission::node_restriction;
use crate::admission::{AdmissionChain, namespace_lifecycle};
use crate::authentication::token_secret;
use crate::authorization::authorize;
use crate::authorization::rbac::escalation;
use crate::definition;
use crate::encoding::decode;
use crate::encoding::object;
use crate::http::request::Response;
use crate::limits::{DRAW_ATTEMPTS, QUOTA_ATTEMPTS};
use crate::newborn;
use crate::prepare;
use crate::read::consistency;
use crate::request::options::{WriteOptions, write_options};
use crate::request::resource::ResourceRequest;
use crate::rules;
use crate::service;
use crate::strategy;
use crate::write::metadata;
use crate::write::quota;
use crate::write::submit::submit;
use api::admission::request::Operation;
use api::command::{Change, Condition, Refusal, Write};
use api::object::Object;
use api::status::Status;
use api::unimplemented;
use serde_json::Value;
use std::sync::Arc;
use store::view::View;

/// # Errors
/// What the body, admission, validation or the log refuses, as Kubernetes words it.
pub async fn create(call: &ResourceRequest) -> Result<Response, Status> {
    let options = write_options("CreateOptions", &call.query)?;
    let decoded = decode::object(call, options.validation).await?;
    let (response, mut warnings) = (created(call, &options, decoded.value).await?, decoded.warnings);
    warnings.extend(response.1);
    Ok(response.0.warn(&warnings))
}

/// Whether who changes what is not there may make it.
///
/// # Errors
/// 403.
pub async fn authorize_create(call: &ResourceRequest) -> Result<(), Status> {
    authorize(&call.room, &call.user, &crate::authorization::attributes::of(&call.target, "create", &[]))
        .await
        .map(|_| ())
}

/// Creates the decoded object; also serves PUT and apply of what is not there yet.
///
/// # Errors
/// As `create`.
pub async fn created(
    call: &ResourceRequest,
    options: &WriteOptions,
    mut value: Value,
) -> Result<(Response, Vec<String>), Status> {
    metadata::check_type_meta(&call.kind, &mut value)?;
    if !metadata::text(&value, "resourceVersion").is_empty() {
        // Kubernetes takes it for its own mistake.
        return Err(Status::new(500, "", "resourceVersion should not be set on objects to be created"));
    }
    metadata::set_namespace(call, &mut value)?;
    metadata::reset_for_create(&call.kind, &mut value)?;
    prepare::create(call, &mut value);
    let prefix = if metadata::text(&value, "name").is_empty() {
        metadata::text(&value, "generateName").to_owned()
    } else {
        String::new()
    };
    let view = consistency::for_write(&call.room).await?;
    namespace_lifecycle::check_namespace_active(call, &view, metadata::text(&value, "name")).await?;
    node_restriction::create(call, &view, &value)?;
    // Who asks owns what was asked for and its defaults, not what the cluster adds.
    rules::default(&call.kind, &mut value);
    escalation::create(call, &view, &value)?;
    if !options.applies {
        rules::note(call, None, &mut value, options);
    }
    let door = AdmissionChain { call, view: &view, operation: Operation::Create, dry_run: options.dry_run, old: None };
    door.admit(&mut value)?;
    let signed = &*call.kind.resource == "secrets" && token_secret::lacks_token(&value);
    strategy::new_object(call, &view, &mut value)?;
    let mut warnings = Vec::new();
    let mut attempt = 0;
    loop {
        if !prefix.is_empty() {
            value["metadata"]["name"] = api::validation::names::generate(&prefix, rt::random()).into();
        }
        if attempt == 0 {
            strategy::validate_new(call, &value)?;
            warnings = door.validate(&value)?.warnings;
            warnings.extend(definition::warnings(&call.kind, &value));
            warnings.extend(unimplemented::warnings(&call.kind, &value));
        }
        attempt += 1;
        if options.dry_run {
            if signed {
                token_secret::hide_token(&mut value);
            }
            return dry_run(call, &view, value, &prefix).map(|response| (response, warnings));
        }
        match write(call, &view, &mut value).await? {
            Ok(object) => {
                let shown = if signed { token_secret::without_token(&object)? } else { object };
                return Ok((object::one(call, 201, &shown)?, warnings));
            }
            Err(()) if !prefix.is_empty() && attempt < DRAW_ATTEMPTS => {}
            Err(()) => {
                let name = metadata::text(&value, "name");
                return Err(Status::already_exists(&call.kind.group, &call.kind.plural, name));
            }
        }
    }
}

/// Writes the object, what is allocated with it, and what quotas are charged for it; `Err(())`: its name is taken.
async fn write(call: &ResourceRequest, view: &Arc<View>, value: &mut Value) -> Result<Result<Arc<Object>, ()>, Status> {
    let asked = service::is(call).then(|| value["spec"].clone());
    let (mut view, mut newest) = (view.clone(), false);
    let (mut draws, mut races) = (0, 0);
    loop {
        if let Some(asked) = &asked {
            value["spec"] = asked.clone();
        }
        let claims = service::allocate(call, &view, None, value)?;
        let charges = match quota::charges(call, &view, None, value) {
            Err(_) if !newest => {
                // There may be room by now.
                (view, newest) = (consistency::newest(&call.room).await?, true);
                continue;
            }
            Err(_) if races < QUOTA_ATTEMPTS && quota::settle(call, &view).await? => {
                races += 1;
                view = consistency::newest(&call.room).await?;
                continue;
            }
            charges => charges?,
        };
        let (charges, later) = quota::split(charges);
        let key = call.key(metadata::text(value, "name"));
        let mut writes = Vec::with_capacity(1 + claims.len() + charges.len());
        writes.push(Write { key, condition: Condition::Absent, change: Change::Put(decode::stored(call, value)?) });
        writes.extend(claims.iter().map(|claim| claim.write.clone()));
        writes.extend(charges);
        if &*call.kind.resource == "namespaces" {
            writes.extend(newborn::initial_objects(&view, metadata::text(value, "name"))?);
        }
        let refused = match submit(call, view.revision(), writes).await? {
            Ok(objects) => {
                if !later.is_empty() {
                    let _ = submit(call, view.revision(), later).await?;
                }
                return objects.into_iter().next().map(Ok).ok_or_else(|| Status::internal("a create had no object"));
            }
            Err(refused) => refused,
        };
        let Some(at) = refused.write.checked_sub(1) else { return Ok(Err(())) };
        match claims.get(at) {
            // Somebody else charged the quota, or made what is born with it: what is left to do is seen anew.
            None if races < QUOTA_ATTEMPTS => {
                races += 1;
                (view, newest) = (consistency::newest(&call.room).await?, true);
            }
            None => return Err(quota::contended()),
            Some(claim) if claim.drawn && refused.refusal == Refusal::Exists && draws + 1 < DRAW_ATTEMPTS => draws += 1,
            Some(claim) => return Err(claim.taken(call, value)),
        }
    }
}

fn dry_run(call: &ResourceRequest, view: &Arc<View>, mut value: Value, prefix: &str) -> Result<Response, Status> {
    let name = metadata::text(&value, "name");
    if prefix.is_empty() && view.get_key(&call.key(name)).is_some() {
        return Err(Status::already_exists(&call.kind.group, &call.kind.plural, name));
    }
    service::allocate(call, view, None, &mut value)?;
    quota::charges(call, view, None, &value)?;
    value["metadata"]["uid"] = api::object::Uid(rt::unique()).to_string().into();
    value["metadata"]["creationTimestamp"] = api::revision::Millis(rt::wall()).rfc3339().into();
    object::answer(call, 201, &value)
}
