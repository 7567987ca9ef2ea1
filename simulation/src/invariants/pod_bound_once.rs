//! A pod is bound once: after `spec.nodeName` is set, it never changes.
use crate::evidence::Evidence;
use crate::evidence::counterexample::{Counterexample, WithOnset as _};

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    let pods = evidence
        .members
        .reference
        .events
        .iter()
        .filter(|event| &*event.object.key.resource == "pods");
    for event in pods {
        let node = |pod: &model::object::Object| {
            pod.facet.field("spec.nodeName").unwrap_or_default().to_owned()
        };
        let Some(before) = event.before.as_ref() else { continue };
        let was = node(before);
        let is = node(&event.object);
        if !was.is_empty() && was != is {
            return Err(format!(
                "{} moves from node {was} to {is:?} at revision {}",
                event.object.key, event.revision
            ))
            .at_revision(event.revision);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::api_example::{LogBuilder, pod};

    #[test]
    fn violations_are_found() {
        let builder = || {
            LogBuilder::default().put("a", "pods", pod("p", "", 1)).put(
                "s",
                "pods",
                pod("p", "n1", 1),
            )
        };
        assert_eq!(check(&builder().build()), Ok(()));
        let moved = builder().put("s", "pods", pod("p", "n2", 1)).build();
        assert!(
            check(&moved)
                .is_err_and(|found| found.text_at_revision(3).contains("moves from node n1"))
        );
    }
}
