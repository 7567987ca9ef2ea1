//! Replaces credentials that expire: token files, and the answers of plug-ins.
//!
//! A plug-in may take minutes, because it may wait for a login in a browser. So a renewal has its
//! own task, and all requests wait for that one. A request that gives up neither ends the renewal
//! nor loses its result. A failure is a result too: it answers all requests for a growing pause.
use crate::error::{ConfigError, PluginError};
use crate::exec::{Credential, Plugin};
use crate::limits::{
    LOGIN_INTERVAL_MIN, PLUGIN_PAUSE_FIRST, PLUGIN_PAUSE_MAX, TOKEN_FILE_INTERVAL,
};
use model::backoff::doubling;
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio::sync::watch;

#[derive(Clone, Debug)]
pub(crate) enum Source {
    TokenFile(PathBuf),
    /// With the description of the cluster.
    Plugin(Plugin, Value),
}

#[derive(Debug)]
pub(crate) struct Renewal {
    source: Source,
    state: watch::Sender<State>,
}

#[derive(Debug)]
struct State {
    credential: Credential,
    /// When the source has last answered or failed.
    fetched: rt::Instant,
    is_refused: bool,
    is_renewing: bool,
    /// Why the last run of the plug-in has failed, and how many runs in a row have.
    failure: Option<PluginError>,
    failures: u32,
}

impl Source {
    /// Blocks while a plug-in runs.
    pub(crate) fn fetch(&self) -> Result<Credential, ConfigError> {
        match self {
            Self::TokenFile(path) => {
                let text = rt::input::read_text(path).map_err(unreadable("tokenFile", path))?;
                Ok(Credential { token: Some(text.trim().into()), ..Credential::default() })
            }
            Self::Plugin(plugin, cluster) => {
                plugin.run(cluster).map_err(|error| plugin.fail(error))
            }
        }
    }
}

impl Renewal {
    pub(crate) fn new(source: Source, credential: Credential) -> Arc<Self> {
        Arc::new(Self { source, state: watch::Sender::new(State::new(credential)) })
    }

    /// Returns the credential, after a renewal if one is due. It may be cancelled.
    pub(crate) async fn current(self: &Arc<Self>) -> Result<Credential, ConfigError> {
        let begins = self.state.send_if_modified(|state| {
            let begins = !state.is_renewing && self.is_due(state);
            state.is_renewing |= begins;
            begins
        });
        if begins {
            let renewal = self.clone();
            rt::blocking("credentials", move || renewal.renew());
        }

        let mut states = self.state.subscribe();
        let state = states.wait_for(|state| !state.is_renewing).await;
        let state = state.expect("the renewal has the sender");
        match (&self.source, &state.failure) {
            (Source::Plugin(plugin, _), Some(error)) => Err(plugin.fail(error.clone())),
            _ => Ok(state.credential.clone()),
        }
    }

    /// Records that the server has answered 401 to `sent`, unless that is already replaced.
    pub(crate) fn note_refusal(&self, sent: &Credential) {
        self.state.send_modify(|state| state.is_refused |= state.credential == *sent);
    }

    fn is_due(&self, state: &State) -> bool {
        let age = rt::now().since(state.fetched);
        if let Source::TokenFile(_) = self.source {
            return state.is_refused || age >= TOKEN_FILE_INTERVAL;
        }
        // Even a run that has succeeded is followed by a pause. With a wrong clock, each new
        // credential has expired, and each step of a request would otherwise run the plug-in.
        if age < doubling(PLUGIN_PAUSE_FIRST, state.failures, PLUGIN_PAUSE_MAX) {
            return false;
        }
        let must_be_replaced = state.failure.is_some() || state.credential.has_expired();
        must_be_replaced || state.is_refused && age >= LOGIN_INTERVAL_MIN
    }

    /// Blocks while a plug-in runs.
    fn renew(&self) {
        let fetched = self.source.fetch();
        self.state.send_modify(|state| {
            match fetched {
                Ok(credential) => *state = State::new(credential),
                Err(ConfigError::Plugin { source, .. }) => {
                    state.failure = Some(source);
                    state.failures = state.failures.saturating_add(1);
                }
                // A program may be replacing the file. client-go keeps the old token too.
                Err(error) => tracing::warn!(%error, "cannot renew the token; keeping the old one"),
            }
            state.fetched = rt::now();
            state.is_renewing = false;
        });
    }
}

impl State {
    fn new(credential: Credential) -> Self {
        Self {
            credential,
            fetched: rt::now(),
            is_refused: false,
            is_renewing: false,
            failure: None,
            failures: 0,
        }
    }
}

/// Reads the certificates or the key that a field of a kubeconfig names.
pub(crate) fn read_pem(field: &'static str, path: &Path) -> Result<Vec<u8>, ConfigError> {
    rt::input::read_pem(path).map_err(unreadable(field, path))
}

fn unreadable(field: &'static str, path: &Path) -> impl FnOnce(std::io::Error) -> ConfigError {
    move |source| ConfigError::NamedFile { field, path: path.into(), source }
}
