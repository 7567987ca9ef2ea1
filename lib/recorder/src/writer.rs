//! Writes observations to the log, one command for each change.
use crate::author::RecordedAuthor;
use crate::backlog::Observation;
use crate::limits::{BATCH_BYTES_MAX, BATCH_COMMANDS_MAX, RELIST_MAX, SILENCE_MAX};
use crate::objects::{SourceObject, is_heartbeat, is_rehashed};
use crate::omissions::RecordingOmissions;
use crate::source::MADE_LABEL;
use crate::watcher::DEFINITIONS;
use consensus::{Member, SubmitError};
use model::command::{Change, Command, CommandId, Condition, Outcome, Write};
use model::object::key::Key;
use model::recording::{self, Gap, Interruption, Recording};
use std::assert_matches;
use std::collections::BTreeSet;
use store::view::View;

pub(crate) struct LogWriter {
    member: Member,
    recording: Recording,
    /// As the log has it.
    saved: Recording,
    /// The member's view with the commands of `batch`, which all have different keys.
    draft: View,
    batch: Vec<Command>,
    batch_bytes: usize,
    /// The resources that this run has listed.
    listed: BTreeSet<String>,
    omissions: RecordingOmissions,
}

impl LogWriter {
    pub(crate) fn new(member: Member, recording: Recording) -> Self {
        let draft = (*member.view()).clone();
        let saved = draft.recording().unwrap_or_default();
        Self {
            member,
            recording,
            saved,
            draft,
            batch: Vec::new(),
            batch_bytes: 0,
            listed: BTreeSet::new(),
            omissions: RecordingOmissions::default(),
        }
    }

    pub(crate) async fn observe(
        &mut self,
        resource: String,
        observation: Observation,
    ) -> Result<(), SubmitError> {
        match observation {
            Observation::Written(object) => self.put(object, false).await?,
            // The source's own definition may have arrived first.
            Observation::Added(object)
                if self.recording.resources.contains(&resource)
                    && self
                        .draft
                        .get_key(&object.key)
                        .is_some_and(|old| old.facet.label(MADE_LABEL).is_none()) => {}
            Observation::Added(object) => self.put(object, true).await?,
            Observation::Deleted(object) => self.delete(&object.key).await?,
            Observation::Listed(objects, heard) => {
                let before = self.draft.revision();
                self.replace_all(&resource, objects).await?;
                self.resume(&resource);
                if let Some(heard) = heard
                    && (self.draft.revision() > before
                        || self.member.now().since(heard) > RELIST_MAX)
                {
                    model::mark!("recorder-relisted-with-gap");
                    let reason = "the source no longer had those changes".into();
                    self.add_gap(&resource, Interruption { since: heard.0, reason });
                }
                self.listed.insert(resource.clone());
                self.recording.resources.insert(resource);
            }
            Observation::Interrupted(new) => {
                let open = self.recording.interrupted.entry(resource).or_insert(new.clone());
                *open = Interruption { since: open.since.min(new.since), ..new };
            }
            Observation::Resumed => self.resume(&resource),
            Observation::Removed => {
                self.replace_all(&resource, Vec::new()).await?;
                self.recording.interrupted.remove(&resource);
            }
        }
        Ok(())
    }

    /// Returns when all observations are on the disk.
    pub(crate) async fn flush(&mut self) -> Result<(), SubmitError> {
        self.submit().await?;
        if self.recording == self.saved {
            return Ok(());
        }
        let current = self.draft.cluster_object(recording::NAME);
        let write =
            model::cluster::write(recording::NAME, serde_json::json!(self.recording), current);
        let write = write.map_err(|error| SubmitError::TooLarge(error.to_string()))?;
        self.stage(RecordedAuthor::recorder(), vec![write]);
        self.saved = self.recording.clone();
        self.submit().await
    }

    /// Notes that the watches may have been dead for as long as they may be silent.
    pub(crate) fn note_silence(&mut self) {
        let now = self.member.now();
        let from = (now - SILENCE_MAX).0.max(self.recording.began);
        let reason = "the source did not answer at the end".into();
        self.recording.add_gap(Gap { from, to: now.0, reason, resource: None });
    }

    /// Gives the log's end the present time, from which a later gap counts. Returns what this run
    /// has left out.
    pub(crate) async fn finish(&mut self) -> Result<RecordingOmissions, SubmitError> {
        self.flush().await?;
        self.stage(RecordedAuthor::recorder(), Vec::new());
        self.submit().await?;
        self.omissions.add_kinds(&self.recording, &self.listed);
        Ok(std::mem::take(&mut self.omissions))
    }

    fn resume(&mut self, resource: &str) {
        if let Some(interruption) = self.recording.interrupted.remove(resource) {
            self.add_gap(resource, interruption);
        }
    }

    fn add_gap(&mut self, resource: &str, Interruption { since, reason }: Interruption) {
        let to = self.member.now().0;
        self.recording.add_gap(Gap { from: since, to, reason, resource: Some(resource.into()) });
    }

    async fn replace_all(
        &mut self,
        resource: &str,
        mut objects: Vec<SourceObject>,
    ) -> Result<(), SubmitError> {
        let listed: BTreeSet<&Key> = objects.iter().map(|object| &object.key).collect();
        let stored = self
            .draft
            .list(resource, None)
            .filter(|old| resource != DEFINITIONS || old.facet.label(MADE_LABEL).is_none());
        let deleted: Vec<Key> =
            stored.map(|old| old.key.clone()).filter(|key| !listed.contains(key)).collect();
        for key in deleted {
            model::mark!("recorder-missed-deletion");
            self.delete(&key).await?;
        }

        let is_first = !self.recording.resources.contains(resource);
        objects.sort_by_key(|object| object.version);
        for object in objects {
            let identity = object.body.as_ref().and_then(|body| body.identity);
            let is_older = identity.is_none_or(|it| it.second <= self.recording.began / 1_000);
            self.put(object, is_first && is_older).await?;
        }
        Ok(())
    }

    async fn put(&mut self, object: SourceObject, is_initial: bool) -> Result<(), SubmitError> {
        let SourceObject { key, body, concealed_by, .. } = object;
        for rule in concealed_by {
            self.recording.concealed.entry(rule).or_default().insert(key.resource.to_string());
        }
        let Some(body) = body else {
            self.recording.too_large.insert(key.resource.to_string(), key.to_string());
            self.omissions.too_large.insert(key.resource.to_string());
            return Ok(());
        };
        self.omissions.add_log(&key, &body);
        match self.draft.get_key(&key) {
            Some(old) if body.identity.is_some_and(|new| new.uid != old.uid) => {
                model::mark!("recorder-missed-recreation");
                self.delete(&key).await?
            }
            Some(old) if old.has_text(&body.text) || is_heartbeat(old, &body) => return Ok(()),
            _ => {}
        }
        let has_new_key = self.draft.get_key(&key).is_some_and(|old| is_rehashed(old, &body));
        let author = if is_initial || has_new_key {
            RecordedAuthor::recorder()
        } else {
            RecordedAuthor::of_write(&self.draft, &key, &body, self.member.now())
        };
        self.batch_bytes += body.text.len();
        self.write(author, key, Change::Put(body)).await
    }

    async fn delete(&mut self, key: &Key) -> Result<(), SubmitError> {
        let Some(old) = self.draft.get_key(key) else { return Ok(()) };
        let author = if &*key.resource == api::container_logs::RESOURCE {
            RecordedAuthor::recorder()
        } else {
            RecordedAuthor::of_deletion(&self.draft, old)
        };
        self.write(author, key.clone(), Change::Delete).await
    }

    async fn write(
        &mut self,
        author: RecordedAuthor,
        key: Key,
        change: Change,
    ) -> Result<(), SubmitError> {
        let is_full = self.batch.len() >= BATCH_COMMANDS_MAX || self.batch_bytes >= BATCH_BYTES_MAX;
        if is_full
            || self.batch.iter().flat_map(|command| &command.writes).any(|write| write.key == key)
        {
            self.submit().await?;
        }
        let condition = self
            .draft
            .get_key(&key)
            .map_or(Condition::Absent, |old| Condition::Revision(old.revision));
        self.stage(author, vec![Write { key, condition, change }]);
        Ok(())
    }

    fn stage(&mut self, author: RecordedAuthor, writes: Vec<Write>) {
        self.draft = store::apply::preview(&self.draft, writes.clone());
        let id = CommandId(rt::unique());
        self.batch.push(Command {
            id,
            actor: author.actor.into(),
            agent: author.agent.into(),
            writes,
            ..Command::default()
        });
    }

    async fn submit(&mut self) -> Result<(), SubmitError> {
        if self.batch.is_empty() {
            return Ok(());
        }
        let stopped =
            || SubmitError::Unavailable(self.member.unhealthy_reason().unwrap_or_default());
        let leader = self.member.as_leader().ok_or_else(stopped)?;
        for outcome in leader.submit_all(std::mem::take(&mut self.batch)).await {
            assert_matches!(outcome?, Outcome::Done { .. }, "only the recorder writes its log");
        }
        self.batch_bytes = 0;
        self.draft = (*self.member.view()).clone();
        Ok(())
    }
}
