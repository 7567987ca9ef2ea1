//! `rutter forecast`: prints what a change would do. The server makes it on a copy of the cluster.
use crate::escape::escape;
use crate::failure::{EXIT_DEGRADED, Failure, Output};
use crate::flags::scope::ScopeFlags;
use crate::manifests::{ManifestFlags, Places};
use crate::output;
use debugger::forecast::{Forecast, ForecastSpec};
use hyper::Method;
use serde::Deserialize;
use serde_json::json;

#[derive(Debug, clap::Args)]
pub(crate) struct ForecastFlags {
    #[command(subcommand)]
    change: Change,
}

#[derive(Debug, clap::Subcommand)]
enum Change {
    /// What if the node were drained, as by `kubectl drain --ignore-daemonsets --force`?
    Drain(NodeFlags),
    /// What if the node failed and did not come back?
    Lose(NodeFlags),
    /// What if a workload had this many replicas?
    Scale {
        /// The workload, such as deployment/web.
        object: String,
        /// The new number of replicas.
        #[arg(value_parser = clap::value_parser!(i32).range(0..))]
        replicas: i32,
        #[command(flatten)]
        scope: ScopeFlags,
    },
    /// What if the objects of these files were applied?
    Apply {
        #[command(flatten)]
        manifests: ManifestFlags,
        #[command(flatten)]
        scope: ScopeFlags,
    },
    /// What if an object were deleted?
    Delete {
        /// The object, such as configmap/web.
        object: String,
        #[command(flatten)]
        scope: ScopeFlags,
    },
}

#[derive(Debug, clap::Args)]
struct NodeFlags {
    /// The name of the node.
    node: String,
    #[command(flatten)]
    scope: ScopeFlags,
}

#[derive(Deserialize)]
struct Answer {
    status: Forecast,
}

pub(crate) async fn run(flags: &ForecastFlags, output: Output) -> Result<(), Failure> {
    let mut places = Places::default();
    let (spec, scope) = match &flags.change {
        Change::Drain(flags) => (ForecastSpec::Drain(flags.name()), &flags.scope),
        Change::Lose(flags) => (ForecastSpec::Lose(flags.name()), &flags.scope),
        Change::Scale { object, replicas, scope } => {
            (ForecastSpec::Scale { object: object.clone(), replicas: *replicas }, scope)
        }
        Change::Apply { manifests, scope } => {
            let objects;
            (objects, places) = manifests.read()?;
            (ForecastSpec::Apply(objects), scope)
        }
        Change::Delete { object, scope } => (ForecastSpec::Delete(object.clone()), scope),
    };
    let request =
        json!({"apiVersion": api::history::API_VERSION, "kind": "Forecast", "spec": spec});
    let mut server = scope.connect().await?;
    let path = server.path("forecasts");
    let explain = |code, body: &[u8]| places.refusal(code, body);
    let Answer { status } =
        server.call_explaining(Method::POST, &path, Some(&request), explain).await?;

    output::print(output, &json!(status), |_| {
        status.sentences.iter().map(|line| escape(line) + "\n").collect()
    });
    if !status.new_problems.is_empty() {
        return Err(Failure::new("", "").with_code(EXIT_DEGRADED));
    }
    if !status.complete {
        return Err(Failure::incomplete("the forecast is incomplete", "try the change in a fork"));
    }
    Ok(())
}

impl NodeFlags {
    /// kubectl also takes `node/NAME`.
    fn name(&self) -> String {
        self.node.strip_prefix("node/").unwrap_or(&self.node).to_owned()
    }
}
