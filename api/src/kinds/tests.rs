//! Checks that strategies, `data/kinds.tsv` and `data/fields.txt` describe the same kinds.
use super::{STRATEGIES, builtin, selectable_paths};
use crate::kind::{Kind, Schema};
use crate::kinds::strategy::{Strategy, SubresourceStrategy};
use crate::schema::structure;

fn missing_parts(kinds: &[Kind], strategies: &[&Strategy]) -> Vec<String> {
    let mut missing = Vec::new();
    for kind in kinds {
        let resource = &*kind.resource;
        let message = kind.message().unwrap_or_default();
        if structure::message(message).is_none() {
            missing.push(format!("{resource}: add the message {message} to data/fields.txt"));
        }
        let count = strategies.iter().filter(|strategy| strategy.resource == resource).count();
        if kind.stored() && count != 1 {
            missing.push(format!(
                "{resource}: list one STRATEGY of kinds/<group>/<kind>.rs in kinds.rs, not {count}"
            ));
        }
    }
    for Strategy { resource, subresources, .. } in strategies {
        let Some(kind) = kinds.iter().find(|kind| *kind.resource == **resource) else {
            missing.push(format!("{resource}: add a row to data/kinds.tsv"));
            continue;
        };
        for subresource in
            subresources.iter().filter(|subresource| kind.subresource(subresource.name).is_none())
        {
            missing.push(format!(
                "{resource}: add the subresource {} to data/kinds.tsv",
                subresource.name
            ));
        }
    }
    missing
}

#[test]
fn every_builtin_kind_is_complete() {
    let missing = missing_parts(builtin(), STRATEGIES);
    assert!(missing.is_empty(), "{}", missing.join("\n"));
}

#[test]
fn each_missing_part_of_a_new_kind_is_named() {
    let secrets = builtin().iter().find(|kind| &*kind.resource == "secrets").expect("built in");
    let boats = Kind {
        resource: "boats".into(),
        schema: Schema::Message("v1.Boat".into()),
        ..secrets.clone()
    };
    let ships = Strategy { resource: "ships", ..Strategy::NONE };
    let with_status = Strategy {
        resource: "secrets",
        subresources: &[SubresourceStrategy::STATUS],
        ..Strategy::NONE
    };
    assert_eq!(
        missing_parts(&[boats, secrets.clone()], &[&ships, &with_status]),
        [
            "boats: add the message v1.Boat to data/fields.txt",
            "boats: list one STRATEGY of kinds/<group>/<kind>.rs in kinds.rs, not 0",
            "ships: add a row to data/kinds.tsv",
            "secrets: add the subresource status to data/kinds.tsv",
        ]
    );
}

#[test]
fn selectable_fields_are_sorted_for_the_facet() {
    for strategy in STRATEGIES {
        assert!(selectable_paths(strategy.resource).is_sorted(), "{}", strategy.resource);
    }
    assert!(selectable_paths("pods").contains(&"spec.nodeName"));
    assert!(selectable_paths("nonesuch").is_empty());
}
