//! Work is bounded by the input's size: four times the input may cost little more than four times
//! the memory, and never more than a fixed peak. An administrator must also be able to remove each
//! object.
//!
//! `GROWTH_ITEMS=2000` sets the smaller size, and also prints the steps whose time grows too fast.
//! `GROWTH_FIELD=spec.volumes` selects fields.
use crate::allocator::{Cost, measure};
use crate::server::{PODS, Server, TENANT, collection, key};
use api::kind::Kind;
use inputs::{BYTES_AN_ITEM, Field, Sample, samples};
use model::command::{Change, Condition, Write};
use node::pod::env::{self, Sources};
use node::pod::observed::Observed;
use node::pod::{plan, spec::Pod, volume_files};
use reconciler::cluster_model::Model;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

const ITEMS: usize = 32;
/// Four times the input costs 4 times as much if the work is linear, and 16 times if quadratic.
const FACTOR_MAX: usize = 7;
/// Smaller amounts may come from buffers and caches.
const NOISE_BYTES: usize = 1 << 20;
const PEAK_BYTES_MAX: usize = 48 << 20;
const DECISIONS_MAX: usize = 40;

/// The ConfigMap and the Secret to which all references lead.
static SOURCES: LazyLock<Sources> = LazyLock::new(|| {
    let object = Arc::new(json!({"data": {"a": "a".repeat(1 << 20)}}));
    let objects = BTreeMap::from([("a".to_owned(), object)]);
    Sources { config_maps: objects.clone(), secrets: objects, ..Sources::default() }
});

type Costs = BTreeMap<&'static str, Cost>;

fn chosen_items() -> Option<usize> {
    std::env::var("GROWTH_ITEMS").ok().map(|items| items.parse().expect("a number"))
}

/// Takes an object through all code that reads it.
async fn costs(server: &Server, kind: &Kind, object: &Value) -> Costs {
    let before = server.member.view();
    let key = key(kind, object);
    let (_, cost) = measure(server.send(TENANT, "POST", &collection(kind), object)).await;
    let mut costs = Costs::from([("create", cost)]);
    if server.member.view().get_key(&key).is_none() {
        return costs;
    }

    let status = if object["status"].is_object() { "/status" } else { "" };
    let path = format!("{}/{}{status}?fieldManager=b", collection(kind), key.name);
    let why = "/apis/history.rutter.dev/v1/namespaces/default/explanations";
    let question = json!({"spec": {"object": format!("{}/{}", kind.resource, key.name)}});
    let patch =
        if kind.message().is_some() { "strategic-merge-patch+json" } else { "merge-patch+json" };
    for (step, request, media, body) in [
        ("patch", ("PATCH", &*path), patch, object),
        ("apply", ("PATCH", &*path), "apply-patch+yaml", object),
        ("table", ("GET", &*path), "json;as=Table;v=v1;g=meta.k8s.io", &Value::Null),
        ("debugger", ("POST", why), "json", &question),
    ] {
        let (reply, cost) = measure(server.ask(TENANT, request, media, body.to_string())).await;
        assert!(step != "debugger" || reply.is_ok(), "{}", reply.message());
        costs.insert(step, cost);
    }

    let stored = server.member.view().get_key(&key).cloned().expect("it was created");
    let deciding = async {
        let mut model = Model::new(&before, before.time());
        let change = Change::Put(stored.body());
        model.write(
            TENANT,
            "",
            vec![Write { key: key.clone(), condition: Condition::Absent, change }],
        );
        for _ in 0..DECISIONS_MAX {
            model.step();
        }
    };
    costs.insert("controllers and scheduler", measure(deciding).await.1);
    if &*kind.kind == "Pod" {
        costs.insert("agent", measure(async { plan_pod(&stored.value()) }).await.1);
    }
    server.remove(key).await;
    costs
}

/// A refusal is as good as a result.
fn plan_pod(object: &Value) {
    let Ok(pod) = Pod::read(object) else { return };
    let observed = Observed { volumes_ready: true, ..Observed::default() };
    let _ = plan::plan(&pod, &observed, rt::wall());
    for container in pod.spec.all_containers() {
        let _ = env::resolve(&pod, container, &SOURCES);
    }
    for volume in &pod.spec.volumes {
        let _ = volume_files::render(&pod, volume, &SOURCES);
    }
}

/// Compares the costs of two sizes. Returns whether the smaller object was stored.
async fn compare(
    name: &str,
    failures: &mut Vec<String>,
    run: impl AsyncFn(usize) -> Costs,
) -> bool {
    if std::env::var("GROWTH_FIELD").is_ok_and(|chosen| !name.contains(&chosen)) {
        return false;
    }
    let items = chosen_items().unwrap_or(ITEMS);
    let small = run(items).await;
    for (step, mut large) in run(4 * items).await {
        let Some(small) = small.get(step) else { continue };
        // The log in memory sometimes doubles its buffer.
        if large.total > FACTOR_MAX * small.total + NOISE_BYTES {
            large = run(4 * items).await[step];
        }
        if large.total > FACTOR_MAX * small.total + NOISE_BYTES {
            failures.push(format!(
                "{name}: {step} allocates {} bytes, then {}",
                small.total, large.total
            ));
        } else if large.peak > PEAK_BYTES_MAX + items * 4 * 16_384 {
            failures.push(format!("{name}: {step} needs {} bytes at once", large.peak));
        }
        let is_slow = large.time > small.time * FACTOR_MAX as u32 && large.time.as_millis() > 200;
        if is_slow && chosen_items().is_some() {
            println!("{name}: {step} takes {:.0?}, then {:.0?}", small.time, large.time);
        }
    }
    small.len() > 1
}

async fn grow(
    server: &Server,
    sample: &Sample,
    fields: &[&Field],
    failures: &mut Vec<String>,
) -> bool {
    let names: Vec<_> = fields.iter().map(|field| field.name()).collect();
    let run = async |items| {
        let mut object = sample.object.clone();
        for field in fields {
            field.grow(&mut object, items);
        }
        costs(server, sample.kind, &object).await
    };
    compare(&format!("{} {}", sample.kind.kind, names.join(" with ")), failures, run).await
}

async fn check_each(is_chosen: fn(&Field) -> bool, stored_min: usize) {
    let mut failures = Vec::new();
    let mut stored = 0;
    for sample in samples() {
        let server = Server::new().await;
        assert!(costs(&server, sample.kind, &sample.object).await.len() > 1, "{}", sample.object);
        for field in sample.fields.iter().filter(|field| is_chosen(field)) {
            stored += usize::from(grow(&server, &sample, &[field], &mut failures).await);
        }
    }
    println!("{stored} grown objects were stored");
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    assert!(stored >= stored_min || chosen_items().is_some(), "most inputs must pass validation");
}

#[tokio::test]
async fn each_list_and_map_costs_linear_work() {
    check_each(Field::is_collection, 150).await;
}

#[tokio::test]
async fn equal_items_cost_linear_work() {
    let mut failures = Vec::new();
    for sample in samples() {
        let server = Server::new().await;
        for field in sample.fields.iter().filter(|field| field.is_collection()) {
            let run = async |items| {
                let mut object = sample.object.clone();
                field.repeat(&mut object, items);
                costs(&server, sample.kind, &object).await
            };
            compare(&format!("{} {}", sample.kind.kind, field.name()), &mut failures, run).await;
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[tokio::test]
async fn each_string_costs_linear_work() {
    check_each(|field| field.can_grow() && !field.is_collection(), 150).await;
}

/// The pairs take minutes, so several tests share them. They need processes of their own, and not
/// threads, because the allocator counts for a whole process.
mod each_pair_of_fields_costs_linear_work {
    macro_rules! shares {
        ($($name:ident),+) => {
            const NAMES: &[&str] = &[$(stringify!($name)),+];
            $(#[tokio::test]
            async fn $name() {
                let share = NAMES.iter().position(|name| *name == stringify!($name));
                super::check_pairs(share.expect("each test is listed"), NAMES.len()).await;
            })+
        };
    }

    shares!(share_0, share_1, share_2, share_3, share_4, share_5, share_6, share_7);
}

/// Deals the pairs of neighbouring fields out to `shares` tests, and checks those of one `share`.
async fn check_pairs(share: usize, shares: usize) {
    let mut failures = Vec::new();
    let mut pairs = 0;
    for sample in samples() {
        let server = Server::new().await;
        // `why` also examines the object that this one has replaced, so each size needs one.
        costs(&server, sample.kind, &sample.object).await;
        let mut valid = Vec::new();
        for field in sample.fields.iter().filter(|field| field.can_grow()) {
            let mut object = sample.object.clone();
            field.grow(&mut object, ITEMS);
            let path = format!("{}?dryRun=All", collection(sample.kind));
            let code = server.send(TENANT, "POST", &path, &object).await.code;
            let is_read = field.is_collection() || !field.name().starts_with("status");
            if matches!(code, 201 | 403) && is_read {
                valid.push(field);
            }
        }
        for first in &valid {
            for second in valid.iter().filter(|second| first.is_near(second)) {
                if pairs % shares == share {
                    grow(&server, &sample, &[first, second], &mut failures).await;
                }
                pairs += 1;
            }
        }
    }
    println!("all shares together have {pairs} pairs");
    assert!(pairs > shares, "each share must have a pair");
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[tokio::test]
async fn references_within_an_object_cost_bounded_work() {
    let mut failures = Vec::new();
    let server = Server::new().await;
    for kind in api::kinds::builtin().iter().filter(|kind| kind.has("create")) {
        let run = async |items: usize| {
            let unused: String =
                (0..items).map(|number| format!("u{number}: &u{number} a\n")).collect();
            let text = "a".repeat(items * BYTES_AN_ITEM);
            let aliases = ", *a".repeat(8 * items);
            let body = format!("{unused}metadata: {{finalizers: [&a {text}{aliases}]}}");
            let path = collection(kind);
            let (_, cost) = measure(server.ask(TENANT, ("POST", &path), "yaml", body)).await;
            Costs::from([("create", cost)])
        };
        compare(&format!("{} with YAML aliases", kind.kind), &mut failures, run).await;
    }

    let Sample { kind, object, .. } = samples().swap_remove(0);
    let key = json!({"name": "a", "key": "a"});
    for variable in [
        json!({"name": "A", "value": "a$(A)$(A)"}),
        json!({"valueFrom": {"configMapKeyRef": key}}),
        json!({"valueFrom": {"secretKeyRef": key}}),
    ] {
        let count = if variable["name"].is_null() { 64 } else { 24 };
        let mut variables = vec![variable.clone(); count];
        for (number, one) in
            variables.iter_mut().enumerate().filter(|(_, one)| one["name"].is_null())
        {
            one["name"] = format!("A{number}").into();
        }
        let mut pod = object.clone();
        pod["spec"]["containers"][0]["env"] = variables.into();
        let peak = costs(&server, kind, &pod).await["agent"].peak;
        if peak > PEAK_BYTES_MAX {
            failures.push(format!("{variable}: the agent needs {peak} bytes at once"));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[tokio::test]
async fn metrics_keep_no_names_that_are_gone_or_never_existed() {
    let server = Server::new().await;
    let definition = samples().pop().expect("the last sample is a definition");
    let path = collection(definition.kind);
    assert!(server.send(TENANT, "POST", &path, &definition.object).await.is_ok());
    for path in ["/apis/x.example.com/v1/things", "/api/v1/nodes/a/invented"] {
        server.send(TENANT, "GET", path, &Value::Null).await;
    }
    let metrics = async || {
        let reply = server.send(crate::server::ADMIN, "GET", "/metrics", &Value::Null).await;
        String::from_utf8(reply.body).expect("text")
    };
    assert!(metrics().await.contains("things"));
    server.remove(key(definition.kind, &definition.object)).await;
    let text = metrics().await;
    assert_eq!([text.contains("things"), text.contains("invented")], [false; 2]);
}

#[tokio::test]
async fn each_shape_of_a_custom_object_costs_linear_work() {
    let text = json!({"type": "string", "pattern": "^a"});
    let named = json!({"type": "object", "required": ["name"],
        "properties": {"name": text, "size": {"type": "integer", "default": 1}}});
    let fields = json!({
        "atomic": {"type": "array", "items": text},
        "set": {"type": "array", "items": text, "x-kubernetes-list-type": "set"},
        "keyed": {"type": "array", "items": named, "x-kubernetes-list-type": "map",
            "x-kubernetes-list-map-keys": ["name"]},
        "map": {"type": "object", "additionalProperties": named},
        "free": {"x-kubernetes-preserve-unknown-fields": true},
    });
    let server = Server::new().await;
    let Sample { kind, mut object, .. } = samples().pop().expect("the last is a definition");
    object["spec"]["versions"][0]["schema"]["openAPIV3Schema"] =
        json!({"type": "object", "properties": fields});
    assert!(server.send(TENANT, "POST", &collection(kind), &object).await.is_ok());
    let definition = server.member.view().get_key(&key(kind, &object)).cloned().expect("stored");
    let kind = &api::kinds::custom::from_object(&definition)[0];

    let mut failures = Vec::new();
    for field in ["atomic", "set", "keyed", "map", "free", "pruned"] {
        let run = async |items: usize| {
            let names = (0..16 * items).map(|number| format!("a{number}"));
            let value: Value = match field {
                "atomic" | "set" => names.collect(),
                "keyed" => names.map(|name| json!({"name": name})).collect(),
                _ => names.map(|name| (name, json!({"name": "a"}))).collect(),
            };
            let object = json!({"apiVersion": kind.api_version(), "kind": &*kind.kind,
                "metadata": {"name": "x"}, field: value});
            costs(&server, kind, &object).await
        };
        let is_stored = compare(&format!("custom {field}"), &mut failures, run).await;
        assert!(is_stored || chosen_items().is_some(), "{field}");
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[tokio::test]
async fn many_empty_items_are_refused_before_they_get_defaults() {
    let server = Server::new().await;
    let pod = json!({"metadata": {"name": "a"}, "spec": {"containers": vec![json!({}); 20_000]}});
    for (method, path) in [("POST", PODS), ("PATCH", &format!("{PODS}/a"))] {
        let reply = server.send(TENANT, method, path, &pod).await;
        assert!(String::from_utf8_lossy(&reply.body).contains("at most 10000 empty items"));
    }
}
