//! Applies the files of a member's `--manifests-dir`, at its start and when they change (k3s:
//! auto-deploying manifests).
//!
//! Each file becomes one Transaction of the user `system:manifest:FILE`. So it passes admission
//! like any request, it is written whole or not at all, and the history names the file. `client`
//! divides only a file that is too large for that.
//!
//! Every member applies its own directory, because people often put a file on only one machine. A
//! member acts when its file changes, and never because an object has changed, so two members
//! cannot overwrite each other in turns. `record` decides which edit is the last, and keeps a
//! restart from applying a file again. An edit that is not applied at once overwrites no field that
//! a client has set, because that change may be the later one, and undoes no later deletion.
mod client;
pub mod content;
mod deletions;
pub(crate) mod files;
mod identity;
mod record;
pub mod source;
pub mod trial;
pub mod walk;

use crate::error::Cause;
use crate::limits::{
    MANIFEST_CONFLICTS_UNREPORTED, MANIFEST_POLL, MANIFEST_PROMPT_WITHIN, MANIFEST_RETRY_PAUSE_MAX,
    MANIFEST_WARNINGS_SHOWN_MAX,
};
use api::typed::core_v1::Namespace;
use apiserver::server::ApiServer;
use client::{Conflicts, FileClient, Refusal};
use consensus::Member;
use content::FileContent;
use debugger::quoted_values;
use identity::identity_of;
use model::backoff::doubling;
use model::injected_bugs::{Bug, injected};
use model::revision::{Millis, Revision};
use record::{ManifestEdit, ManifestRecord, Occasion};
use rt::IgnoreError as _;
use rt::monitor::Registration;
use source::{Listing, ManifestSource, Stamp};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The directory of manifests of one member.
pub struct ManifestDirectory {
    pub source: Arc<dyn ManifestSource>,
    pub member: Member,
    pub member_name: String,
    pub api: ApiServer,
    /// The cluster's time from which the member may have missed edits, until its start.
    pub down_since: Millis,
}

/// What the member knows about the present content of one file.
struct File {
    stamp: Stamp,
    occasion: Occasion,
    /// When the file was written, on this machine's clock.
    written: Millis,
    /// The same in the cluster's time, from the first attempt on.
    edited: Option<Millis>,
    /// The digest, `occasion` and `written` of the content that waits to be applied. They outlast
    /// a new stamp, as from `touch`.
    waiting: Option<(String, Occasion, Millis)>,
    /// When the file is applied. It is `None` once that is done.
    due: Option<rt::Instant>,
    failures: u32,
    error: Option<String>,
    /// The digest of the content that the member has last written, and the warnings about it.
    warnings: Option<(String, Vec<String>)>,
    /// The kind, namespace and name of each object.
    objects: BTreeSet<String>,
    /// The revision of the record from which `superseded_by` was read.
    record_revision: Option<Revision>,
    /// The member that has applied another version of the file.
    superseded_by: Option<String>,
}

impl ManifestDirectory {
    /// Follows the directory, and never returns.
    pub async fn run(self) {
        while self.member.view().get(Namespace::RESOURCE, "", record::NAMESPACE).is_none() {
            rt::sleep(MANIFEST_POLL).await;
        }

        let mut files = BTreeMap::new();
        // When the directory was last listed. The files of one that is mounted late are no changes.
        let mut listed = None;
        let mut logged_errors = Vec::new();
        let mut logged_warnings = Vec::new();
        let mut _report;
        loop {
            let source = self.source.clone();
            let now = rt::wall();
            let listing = rt::blocking("list manifests", move || source.list()).await;
            let Listing { stamps, errors, warnings, is_readable } =
                listing.expect("listing a directory does not panic");
            note_changes(&mut files, stamps, listed);
            listed = is_readable.then_some(now);
            for error in errors.iter().filter(|error| !logged_errors.contains(*error)) {
                tracing::warn!(error, "cannot apply manifests; will retry");
            }
            logged_errors.clone_from(&errors);
            for warning in warnings.iter().filter(|warning| !logged_warnings.contains(*warning)) {
                tracing::warn!(warning, "manifests are left out");
            }
            logged_warnings.clone_from(&warnings);

            self.apply_due_files(&mut files).await;
            for (name, file) in &mut files {
                self.compare_with_record(name, file).await;
            }
            _report = self.report(&files, errors, warnings);
            rt::sleep(MANIFEST_POLL).await;
        }
    }

    async fn apply_due_files(&self, files: &mut BTreeMap<String, File>) {
        let now = rt::now();
        let mut has_applied_any = false;
        for (name, file) in &mut *files {
            if file.due.is_none_or(|due| now < due) {
                continue;
            }
            match self.apply(name, file).await {
                Ok(()) => {
                    file.due = None;
                    file.waiting = None;
                    file.error = None;
                    has_applied_any = true;
                }
                // Members that get the same file together race for its record.
                Err(error)
                    if is_conflict(&error) && file.failures < MANIFEST_CONFLICTS_UNREPORTED =>
                {
                    file.failures += 1;
                }
                Err(error) => file.note_failure(name, quoted_values::redact(&error.to_string())),
            }
        }

        // A failed file may have lacked a namespace or a definition that exists now.
        if has_applied_any {
            for file in files.values_mut().filter(|file| file.failures > 0) {
                file.due = file.due.and(Some(now));
            }
        }
    }

    /// Writes the file's objects together with its record, if this version is the last edit.
    /// Otherwise it only records that this member has the version.
    async fn apply(&self, name: &str, file: &mut File) -> Result<(), Cause> {
        let source = self.source.clone();
        let owned_name = name.to_owned();
        let stamp = file.stamp;
        let kinds = self.api.kinds();
        let content = rt::blocking("read manifest", move || {
            let bytes = source.read(&owned_name, stamp);
            bytes.map(|bytes| FileContent::parse(&owned_name, &bytes, &kinds))
        });
        let FileContent { objects, errors, warnings, digest } =
            content.await.map_err(|_| "reading it was aborted")??;
        let mut objects = Vec::from_iter(objects.into_iter().map(|manifest| manifest.value));
        file.objects = objects.iter().filter_map(identity_of).collect();
        file.warnings.take_if(|(written, _)| *written != digest);
        if let Some((_, occasion, written)) = file.waiting.take().filter(|old| old.0 == digest) {
            file.occasion = occasion;
            file.written = written;
        }
        file.waiting = Some((digest.clone(), file.occasion, file.written));

        // This read needs a majority, so the member knows the cluster's time afterwards.
        let client = self.client(name);
        let mut before = client.read_record().await?;
        let now = self.member.now();
        let time = *file.edited.get_or_insert_with(|| now - rt::wall().since(file.written));
        let is_from_start = file.occasion == Occasion::Start;
        let earliest = if is_from_start { time.min(self.down_since) } else { time };
        let edit = ManifestEdit { digest, time, earliest };
        if let Some(error) = errors.first() {
            self.record_failure(name, before, &edit, file.occasion).await;
            return Err(error.to_string().into());
        }
        let is_late = before.has_failed(&self.member_name, &edit)
            || (file.failures > 0 && file.error.is_some())
            || if is_from_start {
                before.is_applied()
            } else {
                rt::wall().since(file.written) > MANIFEST_PROMPT_WITHIN
            };

        let mut record = before.clone();
        if !record.note(&self.member_name, &edit, file.occasion, now) {
            if record != before {
                client.write_record(&record).await?;
            }
            return Ok(());
        }
        let writing = async {
            if is_late && !injected(Bug::ManifestAppliedAtEachStart) {
                let edited = before.first_seen(&self.member_name, &edit).earliest;
                let kinds = self.api.kinds();
                deletions::refuse_later(&self.member, &kinds, &mut objects, edited).await?;
            }
            let conflicts = if is_late { Conflicts::Refuse } else { Conflicts::Overwrite };
            client.write(objects, &mut before, record, conflicts).await
        };
        let written = match writing.await {
            Ok(written) => written,
            Err(error) => {
                self.record_failure(name, before, &edit, file.occasion).await;
                return Err(explain_overwriting(error));
            }
        };

        let warnings = warnings.iter().map(ToString::to_string).chain(written.warnings);
        let warnings = Vec::from_iter(warnings.map(|warning| quoted_values::redact(&warning)));
        for warning in &warnings {
            tracing::warn!(file = name, warning, "a manifest has a warning");
        }
        file.warnings = Some((edit.digest, warnings));
        if let Some(revision) = written.revision {
            tracing::info!(file = name, revision, "applied a manifest");
        }
        Ok(())
    }

    async fn record_failure(
        &self,
        name: &str,
        before: ManifestRecord,
        edit: &ManifestEdit,
        occasion: Occasion,
    ) {
        let mut record = before.clone();
        record.note_failure(&self.member_name, edit, occasion);
        if record != before {
            let written = self.client(name).write_record(&record).await;
            written.ignore_error("the next attempt to apply the file repeats this");
        }
    }

    fn client<'a>(&'a self, file: &'a str) -> FileClient<'a> {
        FileClient { api: &self.api, member: &self.member_name, file }
    }

    /// Finds out whether another member has applied a different version since the last call.
    async fn compare_with_record(&self, name: &str, file: &mut File) {
        let revision = self.member.view().get_key(&record::key(name)).map(|secret| secret.revision);
        if file.due.is_some() || revision == file.record_revision {
            return;
        }
        match self.client(name).read_record().await {
            Ok(record) => {
                file.superseded_by = record.superseded_by(&self.member_name).map(Into::into);
                file.record_revision = revision;
                file.error = None;
            }
            Err(error) => file.error = Some(format!("its record cannot be read: {error}")),
        }
    }

    /// Lets `rutter status` name the files with problems or warnings, until the result is dropped.
    fn report(
        &self,
        files: &BTreeMap<String, File>,
        mut problems: Vec<String>,
        mut notices: Vec<String>,
    ) -> Registration {
        notices.extend(shared_objects(files.iter().map(|(name, file)| (name, &file.objects))));
        for (name, file) in files {
            if let Some(error) = &file.error {
                problems.push(format!("the manifest {name} has failed: {error}"));
            }
            if let Some(other) = &file.superseded_by {
                notices.push(format!(
                    "The manifest {name} of member {} is not in effect, because member {other} has \
                     applied a different version. Give both the same file.",
                    self.member_name
                ));
            } else if let Some((_, warnings)) = &file.warnings {
                notices.extend(warning_notices(name, warnings));
            }
        }

        let remedy = format!(
            "look in the directory {}; the member tries again by itself",
            self.source.place()
        );
        self.member.monitor().register(move |report| {
            for problem in &problems {
                report.problem("manifest-failed", problem, &remedy);
            }
            report.notices.extend(notices.iter().cloned());
        })
    }
}

impl File {
    fn note_failure(&mut self, name: &str, error: String) {
        if self.error.as_ref() != Some(&error) {
            tracing::warn!(file = name, error, "cannot apply a manifest; will retry");
        }
        let pause = doubling(MANIFEST_POLL, self.failures, MANIFEST_RETRY_PAUSE_MAX);
        self.due = Some(rt::now().after(pause));
        self.failures = self.failures.saturating_add(1);
        self.error = Some(error);
    }
}

/// Returns the first warnings of a file, and says how many others there are.
fn warning_notices(name: &str, warnings: &[String]) -> Vec<String> {
    let (shown, others) = warnings.split_at(warnings.len().min(MANIFEST_WARNINGS_SHOWN_MAX));
    let notice = |warning| format!("The manifest {name} is applied with a warning: {warning}");
    let mut notices = Vec::from_iter(shown.iter().map(notice));
    if !others.is_empty() {
        notices.push(format!(
            "The manifest {name} has further warnings, which `rutter check --manifests-dir` \
             lists: {}.",
            others.len()
        ));
    }
    notices
}

/// Returns a notice for each file that has an object of an earlier file.
fn shared_objects<'a>(
    files: impl Iterator<Item = (&'a String, &'a BTreeSet<String>)>,
) -> Vec<String> {
    let mut owners = BTreeMap::new();
    let mut notices = Vec::new();
    for (name, objects) in files {
        let shared = objects.iter().find_map(|object| Some((object, owners.get(object)?)));
        if let Some((object, other)) = shared {
            notices.push(format!(
                "The manifests {other} and {name} both have {object}, so each removes the fields \
                 that only the other sets. Keep it in one file."
            ));
        }
        owners.extend(objects.iter().map(|object| (object, name)));
    }
    notices
}

/// Replaces the API server's advice to set `spec.force`, which a file cannot follow.
fn explain_overwriting(error: Cause) -> Cause {
    match error.to_string().split_once("; set spec.force") {
        Some((conflicts, _)) => format!(
            "{conflicts}; this edit was not applied when it was made, so it may be the older \
             change; to apply it, change the file again while the member runs"
        )
        .into(),
        None => error,
    }
}

fn is_conflict(error: &Cause) -> bool {
    error.downcast_ref::<Refusal>().is_some_and(|refusal| refusal.code == 409)
}

/// Forgets the removed files, whose objects stay. A new or changed file is due at the next poll, so
/// one that is still being written is put off again and again. `listed` is the time of the
/// previous listing.
fn note_changes(
    files: &mut BTreeMap<String, File>,
    stamps: BTreeMap<String, Stamp>,
    listed: Option<Millis>,
) {
    files.retain(|name, _| stamps.contains_key(name));
    for (name, stamp) in stamps {
        let known = files.get(&name);
        if known.is_some_and(|file| file.stamp == stamp) {
            continue;
        }
        let occasion = match known {
            _ if listed.is_none() => Occasion::Start,
            None => Occasion::Added,
            Some(file) if file.occasion == Occasion::Added && file.due.is_some() => Occasion::Added,
            Some(_) => Occasion::Change,
        };
        let file = File {
            stamp,
            occasion,
            // A file that has arrived with its folder keeps an earlier `ctime`.
            written: stamp.time().max(listed.unwrap_or_default()),
            edited: None,
            waiting: known.and_then(|file| file.waiting.clone()),
            due: Some(rt::now().after(MANIFEST_POLL)),
            failures: 0,
            // A problem ends only when the file has been applied.
            error: known.and_then(|file| file.error.clone()),
            warnings: known.and_then(|file| file.warnings.clone()),
            objects: BTreeSet::new(),
            record_revision: None,
            superseded_by: None,
        };
        files.insert(name, file);
    }
}
