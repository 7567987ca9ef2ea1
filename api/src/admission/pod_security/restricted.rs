//! The checks that the restricted Pod Security Standard adds to the baseline. Each check is one
//! function.
use super::baseline::{PROFILES, profiles};
use super::violation::{
    PodParts, Violation, context, describe_containers, describe_setters, disallowed, name, plural,
    quoted, violation,
};
use crate::unstructured::items;
use serde_json::Value;
use std::collections::BTreeSet;

/// Since 1.25, Windows pods need not set Linux-only fields.
pub(super) fn privilege_escalation_1_25(pod: PodParts<'_>) -> Option<Violation> {
    if pod.windows() { None } else { privilege_escalation(pod) }
}

pub(super) fn privilege_escalation(pod: PodParts<'_>) -> Option<Violation> {
    let bad =
        pod.containers_where(|container| context(container)["allowPrivilegeEscalation"] != false);
    if bad.is_empty() {
        return None;
    }
    let detail = format!(
        "{} must set securityContext.allowPrivilegeEscalation=false",
        describe_containers(&bad)
    );
    violation("allowPrivilegeEscalation != false", detail)
}

pub(super) fn capabilities_1_25(pod: PodParts<'_>) -> Option<Violation> {
    if pod.windows() { None } else { capabilities(pod) }
}

pub(super) fn capabilities(pod: PodParts<'_>) -> Option<Violation> {
    let list = |container, side| items(&context(container)["capabilities"], side);
    let added = |container| disallowed(list(container, "add").iter(), &["NET_BIND_SERVICE"]);
    let missing = pod.containers_where(|container| {
        !list(container, "drop").iter().any(|dropped| dropped == "ALL")
    });
    let adding = pod.containers_where(|container| !added(container).is_empty());
    let mut details = Vec::new();
    if !missing.is_empty() {
        details.push(format!(
            "{} must set securityContext.capabilities.drop=[\"ALL\"]",
            describe_containers(&missing)
        ));
    }
    if !adding.is_empty() {
        let all: BTreeSet<&str> = pod.containers().flat_map(added).collect();
        let all = quoted(all);
        details.push(format!(
            "{} must not include {all} in securityContext.capabilities.add",
            describe_containers(&adding)
        ));
    }
    if details.is_empty() {
        None
    } else {
        violation("unrestricted capabilities", details.join("; "))
    }
}

/// The allowed volume types.
const VOLUMES: [&str; 8] = [
    "configMap",
    "csi",
    "downwardAPI",
    "emptyDir",
    "ephemeral",
    "persistentVolumeClaim",
    "projected",
    "secret",
];

pub(super) fn volumes(pod: PodParts<'_>) -> Option<Violation> {
    let kind = |volume: &Value| {
        let fields = volume.as_object().into_iter().flatten();
        let mut kinds = fields.filter(|(field, value)| *field != "name" && !value.is_null());
        kinds.next().map_or_else(|| "unknown".to_owned(), |(field, _)| field.clone())
    };
    let bad = |volume: &&Value| !VOLUMES.iter().any(|allowed| !volume[*allowed].is_null());
    let bad: Vec<&Value> = items(pod.spec, "volumes").iter().filter(bad).collect();
    if bad.is_empty() {
        return None;
    }
    let kinds: BTreeSet<String> = bad.iter().map(|volume| kind(volume)).collect();
    let detail = format!(
        "{} {} {} {} {}",
        plural("volume", "volumes", bad.len()),
        quoted(bad.iter().map(|volume| name(volume))),
        plural("uses", "use", bad.len()),
        plural("restricted volume type", "restricted volume types", kinds.len()),
        quoted(kinds)
    );
    violation("restricted volume types", detail)
}

pub(super) fn non_root(pod: PodParts<'_>) -> Option<Violation> {
    const REASON: &str = "runAsNonRoot != true";
    let requested = |context: &Value| context["runAsNonRoot"].as_bool();
    let whole = requested(pod.context());
    let explicit = pod.containers_where(|container| requested(context(container)) == Some(false));
    if let Some(setters) = describe_setters(whole == Some(false), &explicit) {
        return violation(
            REASON,
            format!("{setters} must not set securityContext.runAsNonRoot=false"),
        );
    }
    let implicit = pod.containers_where(|container| {
        whole != Some(true) && requested(context(container)).is_none()
    });
    if implicit.is_empty() {
        return None;
    }
    violation(
        REASON,
        format!(
            "pod or {} must set securityContext.runAsNonRoot=true",
            describe_containers(&implicit)
        ),
    )
}

pub(super) fn root_user(pod: PodParts<'_>) -> Option<Violation> {
    let root = |context: &Value| context["runAsUser"] == 0;
    let setters = describe_setters(
        root(pod.context()),
        &pod.containers_where(|container| root(context(container))),
    )?;
    violation("runAsUser=0", format!("{setters} must not set runAsUser=0"))
}

pub(super) fn seccomp_1_25(pod: PodParts<'_>) -> Option<Violation> {
    if pod.windows() { None } else { seccomp(pod) }
}

pub(super) fn seccomp(pod: PodParts<'_>) -> Option<Violation> {
    const REASON: &str = "seccompProfile";
    let (setters, values) = profiles(pod, REASON);
    if let Some(setters) = setters {
        let detail = format!(
            "{setters} must not set securityContext.seccompProfile.type to {}",
            quoted(values)
        );
        return violation(REASON, detail);
    }
    let set = |context: &Value| {
        context[REASON]["type"].as_str().is_some_and(|profile| PROFILES.contains(&profile))
    };
    let whole = set(pod.context());
    let missing = pod.containers_where(|container| !whole && context(container)[REASON].is_null());
    if missing.is_empty() {
        return None;
    }
    let detail = format!(
        "pod or {} must set securityContext.seccompProfile.type to \"RuntimeDefault\" or \
         \"Localhost\"",
        describe_containers(&missing)
    );
    violation(REASON, detail)
}
