//! Gives manifests to the API server of a test cluster, and reports its refusals with their files
//! and lines.
//!
//! The check has no rules of its own. Its work is to send the objects as a deployment would, so
//! that the server refuses nothing that a real one would accept: `order` puts each object after
//! those that it needs, and `checker` supplies what every cluster has. For a member's directory of
//! manifests, `folder` runs the member's own code instead.
mod checker;
mod concealed;
mod definitions;
mod folder;
mod order;
mod report;
mod requests;

pub use checker::{CheckOptions, Checked};
pub use report::{CheckReport, Problem, Severity};

use crate::error::TestError;
use api::codec::manifests::Manifest;
use checker::Checker;

/// Deploys `earlier` and then `checked` in a new cluster, which ends with the runtime. The
/// runtime's threads must have a stack of `api::expressions::STACK_BYTES`.
///
/// # Errors
/// If the cluster fails. A refused object is part of the report.
pub async fn run(
    options: CheckOptions,
    earlier: Vec<Manifest>,
    checked: Checked,
) -> Result<CheckReport, TestError> {
    // An input past a limit has used much memory already, and a cluster would add its own.
    if let Checked::Manifests(manifests) = &checked
        && manifests.objects.is_empty()
        && earlier.is_empty()
    {
        let mut report = CheckReport::default();
        for malformed in &manifests.malformed {
            report.add_malformed(malformed);
        }
        report.sort();
        return Ok(report);
    }
    // Expressions need the stack of the runtime's threads.
    let checking = rt::spawn("check", async move {
        Checker::start(options, &checked).await?.check(&earlier, &checked).await
    });
    let ended =
        |_| TestError::failed("the check has ended early", "report this, with the manifests");
    checking.await.map_err(ended)?
}
