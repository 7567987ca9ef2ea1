//! What a node knows about the cluster's log, so that it keeps no object of a history that was
//! lost. The generation grows with each recovery. It is saved, and the node never again follows a
//! member of an earlier one.
use crate::limits::GENERATION_SAVE_MAX;
use crate::state_file::StateFile;
use link::error::LinkError;
use messages::{LogPosition, ToNode};
use std::sync::Arc;

/// The file in which a node saves the cluster's name and generation.
#[derive(Clone)]
pub struct GenerationFile {
    pub file: Arc<dyn StateFile>,
    /// The saved generation of any other cluster is ignored.
    pub cluster: String,
}

#[derive(Default)]
pub(crate) struct KnownLog {
    file: Option<GenerationFile>,
    pub(crate) generation: u64,
    /// The generation in the file.
    saved: u64,
    /// The number of members that the node can try instead of the present one.
    pub(crate) other_members: usize,
    /// The welcomes of a later generation that the node has declined since its last session.
    declined: usize,
    /// The position of the last bookmark.
    pub(crate) position: Option<LogPosition>,
    /// Objects have arrived since then, so the position does not cover all that the node has.
    pub(crate) is_past_position: bool,
}

impl KnownLog {
    /// Reads the saved generation. Without a file, the generation is forgotten at a restart.
    pub(crate) async fn load(file: Option<GenerationFile>) -> Self {
        let mut generation = 0;
        if let Some(GenerationFile { file, cluster }) = &file {
            let content = file.read().await.unwrap_or_else(|error| {
                tracing::warn!(%error, "cannot read the saved generation; ignoring it");
                None
            });
            let text = String::from_utf8(content.unwrap_or_default()).unwrap_or_default();
            if let Some((_, number)) = text.split_once(' ').filter(|(name, _)| name == cluster) {
                generation = number.trim().parse().unwrap_or(0);
            }
        }
        Self { file, generation, saved: generation, ..Self::default() }
    }

    /// Checks that the node may follow a member.
    ///
    /// # Errors
    /// If a member of this generation is from before a recovery that the node knows.
    pub(crate) fn check(&self, generation: u64) -> Result<(), LinkError> {
        if generation >= self.generation {
            return Ok(());
        }
        model::mark!("node-refused-superseded-member");
        Err(LinkError::ForeignCluster(format!(
            "the member has generation {generation}, but the cluster was recovered without it and \
             has generation {}; if this member is the one to keep, correct its clock and run \
             `rutter recover --dir` on it, or delete this node's folder `generation`",
            self.generation
        )))
    }

    /// Lets the node try its other members before it follows a recovery. A welcome proves a
    /// majority, so the node stays with its cluster if that still runs beside a recovered copy.
    ///
    /// # Errors
    /// If the node must try another member first.
    pub(crate) fn prefer_own_generation(&mut self, generation: u64) -> Result<(), LinkError> {
        if generation == self.generation || self.declined >= self.other_members {
            self.declined = 0;
            return Ok(());
        }
        self.declined += 1;
        Err(LinkError::Closed("the member was recovered; trying the other members first".into()))
    }

    /// Accepts the member's generation, and saves it.
    pub(crate) async fn follow(&mut self, generation: u64) {
        self.generation = generation;
        let Some(GenerationFile { file, cluster }) = &self.file else { return };
        if self.saved == generation {
            return;
        }
        let saving = file.replace(format!("{cluster} {generation}\n").into_bytes());
        match rt::timeout(GENERATION_SAVE_MAX, saving).await {
            Some(Ok(())) => self.saved = generation,
            failed => tracing::warn!(
                error = failed.and_then(Result::err).map(|error| error.to_string()),
                "cannot save the cluster's generation, will retry in the next session"
            ),
        }
    }

    /// Follows the position in the log that a message of the member implies.
    pub(crate) fn note(&mut self, message: &ToNode) {
        match message {
            ToNode::Set { .. } | ToNode::Edit { .. } | ToNode::Gone { .. } | ToNode::Batch(_) => {
                self.is_past_position = true
            }
            ToNode::Through { position, .. } => {
                self.position.clone_from(position);
                self.is_past_position = false;
            }
            _ => {}
        }
    }
}
