//! What a pod asks for and is limited to: by its containers together (KEP-753 for restartable init containers), or as it says of itself
//! (KEP-2837). A pod's overhead is not in it.
use crate::quantity::Quantity;
use serde_json::Value;
use std::collections::BTreeMap;

/// A ResourceList.
pub type Amounts = BTreeMap<String, Quantity>;

#[must_use]
pub fn amounts(list: &Value) -> Amounts {
    let amount = |value: &Value| match value {
        Value::String(text) => Quantity::parse(text).ok(),
        Value::Number(number) => Quantity::parse(&number.to_string()).ok(),
        _ => None,
    };
    let members = list.as_object().into_iter().flatten();
    members.filter_map(|(name, value)| Some((name.clone(), amount(value)?))).collect()
}

/// What a container asks for. What is limited and not requested is requested as much as it is limited.
#[must_use]
pub fn requested(container: &Value) -> Amounts {
    let mut own = limited(container);
    own.extend(amounts(&container["resources"]["requests"]));
    own
}

#[must_use]
pub fn limited(container: &Value) -> Amounts {
    amounts(&container["resources"]["limits"])
}

/// What the pod of this `spec` asks for.
#[must_use]
pub fn requests(spec: &Value) -> Amounts {
    whole(spec, "requests", together(spec, requested))
}

/// What the pod of this `spec` is limited to.
#[must_use]
pub fn limits(spec: &Value) -> Amounts {
    whole(spec, "limits", together(spec, limited))
}

/// Whether a pod says anything of its own resources.
#[must_use]
pub fn says(spec: &Value) -> bool {
    ["requests", "limits"].iter().any(|part| spec["resources"][part].as_object().is_some_and(|list| !list.is_empty()))
}

/// Whether a pod may ask for a resource as a whole.
#[must_use]
pub fn of_pod(name: &str) -> bool {
    matches!(name, "cpu" | "memory") || name.starts_with("hugepages-")
}

/// What the pod says of itself goes before what its containers say.
fn whole(spec: &Value, part: &str, mut total: Amounts) -> Amounts {
    total.extend(amounts(&spec["resources"][part]).into_iter().filter(|(name, _)| of_pod(name)));
    total
}

/// Of all containers: those that run together with the restartable init containers, or the largest init step if that is more.
#[must_use]
pub fn together(spec: &Value, side: fn(&Value) -> Amounts) -> Amounts {
    let (mut total, mut beside, mut peak) = (Amounts::new(), Amounts::new(), Amounts::new());
    for container in spec["containers"].as_array().into_iter().flatten() {
        add(&mut total, &side(container));
    }
    for container in spec["initContainers"].as_array().into_iter().flatten() {
        let mut own = side(container);
        if container["restartPolicy"] == "Always" {
            add(&mut beside, &own);
            add(&mut total, &own);
            raise(&mut peak, &beside);
        } else {
            add(&mut own, &beside);
            raise(&mut peak, &own);
        }
    }
    raise(&mut total, &peak);
    total
}

pub fn add(sum: &mut Amounts, more: &Amounts) {
    for (name, amount) in more {
        let place = sum.entry(name.clone()).or_insert(Quantity::ZERO);
        *place = place.plus(*amount);
    }
}

fn raise(total: &mut Amounts, least: &Amounts) {
    for (name, amount) in least {
        let place = total.entry(name.clone()).or_insert(*amount);
        if amount.exceeds(place) {
            *place = *amount;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_pod_that_says_what_it_needs_is_believed() {
        let container = json!({"resources": {"requests": {"cpu": "1", "memory": "1Gi", "example.com/gpu": "1"}}});
        let mut spec = json!({"containers": [container, container]});
        let cpu = |spec: &Value| requests(spec)["cpu"].canonical();
        assert_eq!((cpu(&spec).as_str(), says(&spec)), ("2", false));
        spec["resources"] = json!({"requests": {"cpu": "3"}, "limits": {"cpu": "4", "example.com/gpu": "9"}});
        assert_eq!((cpu(&spec).as_str(), says(&spec)), ("3", true));
        assert_eq!((requests(&spec)["memory"].canonical().as_str(), limits(&spec).len()), ("2Gi", 1));
    }
}
