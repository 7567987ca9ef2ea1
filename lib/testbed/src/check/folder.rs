//! Reports what a member would do with a directory of manifests.
use super::report::{CheckReport, Severity};
use crate::error::TestError;
use api::kinds::apiextensions::custom_resource_definition::outline::DEFINITIONS;
use control::member::manifests::content::Finding;
use control::member::manifests::trial::Trial;
use control::single::test_cluster::TestCluster;
use std::path::Path;

/// Applies the files of `directory` until no further one succeeds, as a member does over time.
pub(super) async fn apply(
    cluster: &TestCluster,
    directory: &Path,
    report: &mut CheckReport,
) -> Result<(), TestError> {
    let mut trial = Trial::new(directory.into(), cluster.api());
    while trial.apply_round().await {
        let view = cluster.member.view();
        let names =
            Vec::from_iter(view.list(DEFINITIONS, None).map(|object| object.key.name.clone()));
        for name in names {
            // A file with objects of a kind that is not served gets its own error.
            super::definitions::await_names(cluster, &name).await?;
        }
    }

    let sentence = |message| Finding { line: None, message };
    for notice in trial.notices() {
        report.add_finding(directory, Severity::Warning, sentence(notice));
    }
    for error in trial.errors {
        report.add_finding(directory, Severity::Error, sentence(error));
    }
    for (name, verdict) in trial.files {
        report.objects += verdict.objects.len();
        for error in verdict.errors {
            report.add_finding(&directory.join(&name), Severity::Error, error);
        }
        for warning in verdict.warnings {
            report.add_finding(&directory.join(&name), Severity::Warning, warning);
        }
    }
    Ok(())
}
