//! Waits for the server to decide whether it serves the kind of a CustomResourceDefinition.
use crate::error::TestError;
use api::kinds::apiextensions::custom_resource_definition::outline::{self, DEFINITIONS};
use api::kinds::conditions;
use api::unstructured::text;
use control::single::test_cluster::TestCluster;
use std::time::Duration;

/// How long the server may take to accept the names of new definitions, and how often it is asked.
const WAIT_MAX: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(1);

/// Returns the conflict of names because of which the kind will never be served, if there is one.
/// It returns at once if no definition has this name.
pub(super) async fn await_names(
    cluster: &TestCluster,
    name: &str,
) -> Result<Option<String>, TestError> {
    let deciding = async {
        loop {
            let view = cluster.member.view();
            let definition = outline::names_and_status(view.get(DEFINITIONS, "", name)?);
            let accepted = conditions::find(&definition, "NamesAccepted");
            if let Some(refused) = accepted.filter(|accepted| accepted["status"] == "False") {
                return Some(text(refused, "message").to_owned());
            }
            if conditions::is_true(&definition, "Established") {
                return None;
            }
            rt::sleep(POLL).await;
        }
    };
    rt::timeout(WAIT_MAX, deciding).await.ok_or_else(|| {
        TestError::failed(format!("the definition {name} was not established"), "try again")
    })
}
