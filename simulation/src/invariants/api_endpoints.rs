//! The Endpoints `kubernetes` say twice which members serve: by addresses for clients, and by ids
//! for the next leader. Both must agree in each version, also while the membership changes.
use crate::evidence::Evidence;
use crate::evidence::counterexample::{Counterexample, WithOnset as _};
use api::unstructured::items;
use model::object::key::Key;

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    let key = Key::new("endpoints", "default", "kubernetes");
    for event in evidence.members.reference.events.iter().filter(|event| event.object.key == key) {
        let endpoints = event.object.value();
        let annotation = &endpoints["metadata"]["annotations"]["rutter.dev/serving-members"];
        let Some(ids) = annotation.as_str() else { continue };
        let subsets = items(&endpoints, "/subsets").iter();
        let ready: usize = subsets.map(|subset| items(subset, "/addresses").len()).sum();
        if ids.split_terminator(',').count() != ready {
            return Err(format!("{key} names the members {ids}, but has {ready} ready addresses"))
                .at_revision(event.revision);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::api_example::LogBuilder;
    use serde_json::json;

    #[test]
    fn a_member_without_an_address_is_found() {
        let [right, wrong] = ["1", "1,2"].map(|ids| {
            let endpoints = json!({
                "apiVersion": "v1", "kind": "Endpoints",
                "metadata": {
                    "namespace": "default", "name": "kubernetes",
                    "annotations": {"rutter.dev/serving-members": ids},
                },
                "subsets": [{"addresses": [{"ip": "10.0.0.1"}]}],
            });
            check(&LogBuilder::default().put("m", "endpoints", endpoints).build())
        });
        assert_eq!(right, Ok(()));
        assert!(wrong.is_err_and(|found| found.text_at_revision(1).contains("members 1,2")));
    }
}
