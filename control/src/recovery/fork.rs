//! Makes a new cluster from one moment of another cluster's log.
//!
//! The fork has its own name and authority, so neither cluster accepts the other's members, nodes
//! or clients. Its first entry marks it as a fork, and its members then call no other server.
//!
//! A fork skips the admission webhooks that are added later too, and refuses `--cloud`. It encrypts
//! Secrets with a key of its own, so it cannot read their earlier versions.
use crate::directory::recovery::log_options;
use crate::directory::{Credentials, Directory, MemberIdentity};
use crate::encryption::key_store::KEY_FILE;
use crate::error::ControlError;
use crate::limits::{FORK_COMMAND_WRITES_MAX, REWRITE_BYTES};
use crate::recovery::directory::RecoverError;
use crate::recovery::secret_keys::SecretKeys;
use crate::recovery::{Extent, FORMER_MEMBERS};
use api::typed::core_v1::{Node, Secret};
use apiserver::authentication::agent::AgentCertificate;
use apiserver::encryption::key::EncryptionKey;
use apiserver::encryption::state::{EncryptionState, KeyRecord};
use apiserver::encryption::{self, Keys};
use consensus::{MemberInfo, Recovery, RecoveryError};
use controllers::framework::writes::remove;
use debugger::forecast::external::{self, External};
use link::error::LinkError;
use model::cluster::{self, Format};
use model::command::{Change, Command, CommandId, Condition, Entry, Write};
use model::object::Object;
use model::revision::Revision;
use pki::authority::{Authority, CertificateSubject, Identity, Key};
use serde::Serialize;
use serde_json::json;
use std::path::Path;
use std::sync::Arc;
use store::disk::Disk;
use store::disk::real::RealDisk;
use store::log::Log;
use store::view::View;

/// The name of the fork's first member.
pub const MEMBER: &str = "m1";
/// The text of the file `recovering`, which keeps a member from starting in a partial fork.
const COMMAND: &str = "rutter fork";
/// The field of the object `cluster::FORK` that names the hollow nodes.
const HOLLOW_NODES: &str = "hollowNodes";

/// What a fork has, and what it lacks.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ForkReport {
    /// The name of the new cluster.
    pub cluster: String,
    /// The last revision that is copied, and its time (RFC 3339).
    pub revision: Revision,
    pub time: String,
    pub objects: usize,
    /// The nodes that were ready. The others stay as they were.
    pub hollow_nodes: Vec<String>,
    /// The servers that the fork does not call.
    pub skipped: Vec<External>,
    /// The number of Secrets that lost their values, because their key is missing.
    pub emptied_secrets: usize,
    /// Whether the log has changes after a damaged one.
    pub is_damaged: bool,
    /// Sentences about what a fork of a recording or of a damaged log lacks.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// Reads the log on `source` up to the end of `extent`, and makes `path` the directory of the new
/// cluster's only member. The call blocks.
///
/// # Errors
/// If the log lacks the moment, or a disk fails.
pub fn write(
    source: &Arc<dyn Disk>,
    extent: Extent,
    secret_keys: SecretKeys,
    path: &Path,
) -> Result<ForkReport, RecoverError> {
    // 1. Compute in memory how the fork differs from the original at that moment.
    let recovery = Recovery::of_backup(source, None, extent)?;
    let view = recovery.view();
    // With the original's key, a reader of the fork could open the original's later Secrets.
    let key = Arc::new(EncryptionKey::generate());
    let (secrets, emptied_secrets) = reseal_secrets(&view, &secret_keys.keys, &key);

    // The real machines stay with the original, so hollow agents stand in for the ready nodes.
    let ready = view.list(Node::RESOURCE, None);
    let ready = ready.filter(|node| reconciler::cluster_model::pods::is_node_ready(node));
    let mut report = ForkReport {
        cluster: format!("rutter-{:08x}", rt::random() >> 32),
        revision: view.revision(),
        time: view.time().rfc3339(),
        objects: view.all().filter(|object| &*object.key.resource != cluster::RESOURCE).count(),
        hollow_nodes: ready.map(|node| node.key.name.to_string()).collect(),
        skipped: external::servers(&view).into_iter().map(|(_, server)| server).collect(),
        emptied_secrets,
        is_damaged: recovery.damage().is_some(),
        warnings: recording_warnings(&view),
    };
    report.warnings.extend(recovery.damage().map(|damage| {
        format!("The log is damaged, so its later changes are missing: {}.", damage.error)
    }));
    let mut writes = cluster_state(&view, &report, &key);
    writes.extend(secrets);

    // 2. Write the log with those differences at its end. Until the last step, the file
    //    `recovering` keeps a member from starting in a partial fork.
    let directory = Directory::open(path)?;
    directory.begin_recovery(COMMAND)?;
    let disk = RealDisk::open(&directory.log()).map_err(RecoveryError::from)?;
    let log = Log::open(Arc::new(disk), log_options(&report.cluster));
    // The member records its addresses when it starts.
    let id = recovery.highest_member() + 1;
    let founder = MemberInfo { id, name: MEMBER.into(), ..MemberInfo::default() };
    recovery.write(&log.map_err(RecoveryError::from)?, &founder, first_entries(&view, writes))?;

    // 3. Save the fork's own keys. With a new CA, neither cluster accepts the other's machines.
    directory.write(KEY_FILE, &encryption::config::print(&[key]))?;
    save_identity(&directory, &report.cluster, id)?;
    directory.end_recovery()?;
    Ok(report)
}

/// Returns the Nodes that need a hollow agent; none unless the cluster is a fork.
#[must_use]
pub fn hollow_nodes(view: &View) -> Vec<&Arc<Object>> {
    let names = view.cluster_object(cluster::FORK).map(|mark| mark.value_at(&[HOLLOW_NODES]));
    let names = names.iter().filter_map(|names| names.as_array()).flatten();
    names.filter_map(|name| view.get(Node::RESOURCE, "", name.as_str()?)).collect()
}

/// Issues a certificate with which a new agent takes over an existing Node.
///
/// # Errors
/// If the Node's name is not valid in a certificate.
pub fn node_identity(authority: &Authority, node: &Object) -> Result<Identity, LinkError> {
    let key = Key::generate()?;
    let uris = AgentCertificate::for_node(node).uris();
    let subject = CertificateSubject::Node { name: node.key.name.to_string() };
    let certificate_pem = authority.sign_with(&subject, &uris, &key.public_pem, rt::wall())?;
    let authority_pem = authority.bundle_pem();
    Ok(Identity { authority_pem, certificate_pem, key_pem: key.private_pem })
}

fn recording_warnings(view: &View) -> Vec<String> {
    let mut warnings = Vec::new();
    if view.all().any(|object| object.mentions(&[], model::recording::CONCEALED)) {
        warnings.push("The values that its source conceals are hashes here too.".into());
    }
    let Some(recording) = view.recording() else { return warnings };
    warnings.extend(recording.warnings(None));
    warnings.push("Pods that crash in the source become healthy, and Secrets have hashes.".into());
    warnings
}

fn save_identity(directory: &Directory, cluster: &str, id: u64) -> Result<(), ControlError> {
    let authority = Arc::new(Authority::generate(cluster, rt::wall())?);
    let identity = MemberIdentity {
        cluster: cluster.to_owned(),
        name: MEMBER.into(),
        id,
        founder: true,
        members: Vec::new(),
        replaces: None,
        removed: false,
        entered: true,
    };
    directory.save(&identity, &Credentials::Authority(authority))?;
    directory.require_format(Format::V2)
}

/// Marks the cluster as a fork, and removes what it knows of the original's authority and members.
fn cluster_state(view: &View, report: &ForkReport, key: &EncryptionKey) -> Vec<Write> {
    let own = view.cluster();
    let mark = json!({"revision": view.revision(), HOLLOW_NODES: report.hollow_nodes});
    let mark = cluster::write(cluster::FORK, mark, view.cluster_object(cluster::FORK));
    let mut writes =
        vec![own.write(view.cluster_object(cluster::SELF)), mark.expect("the object is valid")];

    let obsolete = [crate::authority::record::NAME, FORMER_MEMBERS, crate::backup::record::NAME];
    let active = KeyRecord { id: key.id().into(), since: rt::wall().0, provided: false };
    writes.push(EncryptionState { keys: vec![active], ..EncryptionState::of(view) }.write(view));
    writes.extend(obsolete.into_iter().filter_map(|name| view.cluster_object(name)).map(remove));
    writes
}

/// Seals all Secrets with `key`, and removes the bootstrap tokens, which depend on no CA. Secrets
/// that `keys` cannot open lose their values, so that their pods still start. Counts those.
pub(crate) fn reseal_secrets(view: &View, keys: &Keys, key: &EncryptionKey) -> (Vec<Write>, usize) {
    let mut writes = Vec::new();
    let mut emptied = 0;
    for secret in view.list(Secret::RESOURCE, None) {
        if encryption::key::is_token(&secret.key) {
            writes.push(remove(secret));
        } else if let Ok(opened) = keys.open(secret) {
            // Only a Secret that was never sealed can be too large, and it stays as it is.
            let Ok(body) = key.seal(&secret.key, &opened.body()) else { continue };
            writes.push(Write {
                key: secret.key.clone(),
                condition: Condition::Exists,
                change: Change::Put(body),
            });
        } else {
            let mut value = secret.value();
            encryption::key::erase(&secret.key, &mut value);
            // This write is not validated: an empty value is invalid in some types of Secrets, but
            // a pod whose Secret is missing would not start at all.
            writes.push(match api::kinds::replacement(secret, &value) {
                Ok(body) => Write { change: Change::Put(body), ..remove(secret) },
                Err(_) => remove(secret),
            });
            emptied += 1;
        }
    }
    (writes, emptied)
}

/// Returns several entries, because the writes include every Secret.
fn first_entries(view: &View, writes: Vec<Write>) -> Vec<Entry> {
    let entry = |part| Entry::new(rt::wall().max(view.time()), 0, vec![command(view, part)]);
    divide(writes).into_iter().map(entry).collect()
}

/// Divides any number of writes into parts that each fit one command.
pub(crate) fn divide(mut writes: Vec<Write>) -> Vec<Vec<Write>> {
    let mut parts = Vec::new();
    while !writes.is_empty() {
        let mut bytes = 0;
        let is_full = |write: &Write| {
            bytes += write.change.body().map_or(0, |body| body.text.len());
            bytes > REWRITE_BYTES
        };
        let count = writes.iter().position(is_full).map_or(writes.len(), |last| last + 1);
        parts.push(writes.drain(..count.min(FORK_COMMAND_WRITES_MAX)).collect());
    }
    parts
}

/// Returns a command whose note tells a reader of the log where the fork began.
fn command(view: &View, writes: Vec<Write>) -> Command {
    Command {
        id: CommandId(rt::unique()),
        actor: "system:rutter:fork".into(),
        agent: COMMAND.into(),
        note: format!("forked at revision {}", view.revision()).into(),
        writes,
        ..Command::default()
    }
}
