//! A transaction is written whole or not at all, and only on the versions that it has read. So no
//! command changes the sum of the accounts of the workload `transactions`.
use crate::evidence::Evidence;
use crate::evidence::counterexample::{Counterexample, WithOnset as _};
use crate::workloads::transactions::{ACCOUNT, NAMESPACE, NEVER_WRITTEN, balance};
use model::object::Object;

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    let amount = |account: &Object| balance(&account.value()).map_or(0, |(amount, _)| amount);
    for command in &evidence.commands {
        let mut gain = 0;
        for event in &command.changes {
            let account = &event.object;
            let revision = event.revision;
            if &*account.key.namespace != NAMESPACE || account.facet.label(ACCOUNT).is_none() {
                continue;
            }
            if balance(&account.value()).is_some_and(|(_, stamp)| stamp == NEVER_WRITTEN) {
                return Err(format!(
                    "revision {revision} is of a dry run or a refused transaction"
                ))
                .at_revision(revision);
            }
            gain += amount(account) - event.before.as_deref().map_or(0, amount);
        }
        if gain != 0 {
            let first = command.changes[0].revision;
            return Err(format!("the command at revision {first} changes the sum by {gain}"))
                .at_revision(first);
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
    fn violations_are_found() {
        let checked = |balances: &[(&str, &str)]| {
            let account = |(name, balance): &(&str, &str)| {
                let metadata =
                    json!({"namespace": NAMESPACE, "name": name, "labels": {ACCOUNT: "true"}});
                let data = json!({"balance": balance});
                (
                    "configmaps",
                    json!({
                        "apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": data,
                    }),
                )
            };
            check(
                &LogBuilder::default()
                    .put_all("a", 0, balances.iter().map(account).collect())
                    .build(),
            )
        };
        assert_eq!(checked(&[("a", "-1 7"), ("b", "1 7")]), Ok(()));
        assert!(
            checked(&[("a", "-1 7")])
                .is_err_and(|found| found.text_at_revision(1).contains("the sum by -1"))
        );
        assert!(
            checked(&[("a", "0 never")])
                .is_err_and(|found| found.text_at_revision(1).contains("dry run"))
        );
    }
}
