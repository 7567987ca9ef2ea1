//! Reads the files that the flags of `rutter test run` name.
use super::flags::RunFlags;
use crate::client::print_new_warnings;
use crate::failure::{Failure, Output};
use crate::manifests::{self, Depth};
use crate::{local_time, origin, output};
use api::typed::core_v1::Node;
use api::unstructured::text;
use serde_json::Value;
use std::path::PathBuf;
use testbed::NodeOptions;
use testbed::cluster::{ClusterOptions, Preparation};

/// Reads the files once for all runs, and says what the cluster of `--from` will lack.
pub(super) async fn read(flags: &RunFlags, output: Output) -> Result<Preparation, Failure> {
    let mut origin = None;
    if let Some(path) = &flags.from {
        for sentence in origin.insert(origin::read(path, output).await?).omissions() {
            output::remark(&local_time::localize(&sentence));
        }
    }
    let templates = read_templates(&flags.nodes_from)?;
    let setup = manifests::read_objects(&flags.setup, Depth::Top)?;
    if setup.is_empty() && !flags.setup.is_empty() {
        let next = "name a manifest, or each directory that has some";
        return Err(Failure::new("the files of --setup have no objects", next));
    }

    Ok(Preparation::new(ClusterOptions {
        origin,
        nodes: NodeOptions { count: flags.nodes, templates, zones: flags.zones },
        run_time: flags.pods_run_for.unwrap_or_default(),
        without: flags.without.clone(),
        setup: setup.into_iter().map(|manifest| manifest.value).collect(),
        show_warnings: print_new_warnings,
    }))
}

/// Returns the Nodes of the files, after checking the names and types of their fields.
fn read_templates(paths: &[PathBuf]) -> Result<Vec<Value>, Failure> {
    let kinds = api::kinds::registry::KindRegistry::new([]);
    let kind = kinds.by_resource(Node::RESOURCE).expect("the kind is built in");
    let mut templates = Vec::new();
    for manifest in manifests::read_objects(paths, Depth::Top)? {
        let invalid = |field: &str, what: &str| {
            let what = format!("{}:{}: {what}", manifest.document.file, manifest.line(field));
            Failure::new(what, "give --nodes-from only valid Nodes")
        };
        let mut node = manifest.value.clone();
        if text(&node, "kind") != &*kind.kind {
            return Err(invalid("kind", "this object is no Node"));
        }
        let (unknown, mismatches) = api::schema::read_all_fields(kind, &mut node);
        if let Some(mismatch) = mismatches.first() {
            return Err(invalid(&mismatch.path, &mismatch.message));
        }
        // A newer Kubernetes may have more fields, but a misspelled size must not go unnoticed.
        for field in unknown {
            let warning = invalid(&field, &format!("unknown field {field:?}"));
            output::remark(&format!("warning: {}", warning.what));
        }
        templates.push(node);
    }
    if templates.is_empty() && !paths.is_empty() {
        let next = "save some with `kubectl get nodes -o yaml`";
        return Err(Failure::new("the files of --nodes-from have no objects", next));
    }
    Ok(templates)
}
