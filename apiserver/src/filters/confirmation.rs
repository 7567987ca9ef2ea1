//! Confirms the view on which an answer rests. kube-apiserver gets this from etcd, which it reads
//! again before it reports an error or an unchanged object (`GuaranteedUpdate`).
//!
//! A member's view can be old without its knowledge, and nearly every answer depends on the view:
//! who the client is, what it may do, which kinds exist, and whether a write conflicts. So each
//! request passes `begin` before it is authenticated, and `Confirmation::finish` before it is
//! answered. The code in between simply reads the member's view.
//!
//! The default is a linearizable read in `begin`. `Need` lists the exceptions, so a new route is
//! safe without a change here.
//!
//! A write to the leader skips that read, and may enter the log only in that leader's term. If the
//! term ends first, the member cancels the command, and serves the request again from the start. If
//! the write is refused or changes nothing, the leader confirms afterwards that it has led all the
//! time.
use crate::authorization::history;
use crate::filters::timeout;
use crate::http::bearer;
use crate::http::request::{Request, Response};
use crate::limits::{REQUEST_MAX, REVISION_WAIT_MAX, STALE_WAIT_MAX};
use crate::request::handler::Handler;
use crate::request::info::{self, RequestInfo, Route};
use crate::request::options::Parameters;
use crate::request::public_paths;
use crate::request::unconfirmed_write::{FirstCommand, UnconfirmedWrite};
use crate::state::{ServerState, consistency};
use api::as_of::AsOf;
use api::status::Status;
use api::user::{ADMINISTRATORS, MASTERS};
use consensus::{Freshness, Leader};
use hyper::Method;
use model::injected_bugs::{Bug, injected};
use std::sync::Arc;

/// What a request needs from the member's view.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Need {
    /// The view must have every write that was acknowledged before the request.
    Current,
    /// The same, but the log usually confirms it, by taking the write in this leader's term.
    CurrentUnlessLogged,
    /// The client allows an old state. Its rights must still be those of the last seconds.
    Recent,
    /// The answer helps in an outage, and says nothing about the cluster's present objects.
    Nothing,
}

/// The parts of a request that decide its `Need`. None of them is authenticated, except the
/// certificate.
pub(crate) struct RequestHead<'a> {
    pub http: &'a Request,
    /// The path without the `/asof/<moment>` prefix.
    pub path: &'a str,
    pub as_of: Option<&'a AsOf>,
    pub route: &'a Route,
    pub query: &'a Parameters,
    /// An aggregated API server will answer.
    pub is_forwarded: bool,
}

/// What remains to be confirmed when the answer is known.
#[must_use]
pub(crate) enum Confirmation {
    Complete,
    /// The view is current if this member still leads. That matters only for a refusal.
    OfRefusal(Leader),
    /// As `OfRefusal`, for every answer that has not passed through the log.
    UnlessLogged(Arc<UnconfirmedWrite>),
}

/// Waits until the member's view is good enough for a request. `None` stands for a request whose
/// path or query is invalid.
///
/// # Errors
/// 503 if no majority confirms the view, and 504 if the request's own timeout ends first.
pub(crate) async fn begin(
    state: &ServerState,
    head: Option<RequestHead<'_>>,
) -> Result<Confirmation, Status> {
    let member = state.member();
    let need = head.as_ref().map_or(Need::Current, |head| head.need(state));
    if need == Need::Nothing {
        return Ok(Confirmation::Complete);
    }

    // A view that was confirmed recently can save the round trip to a majority. The leader then
    // leaves the confirmation to `finish`, which often needs none.
    let freshness = member.freshness();
    if need != Need::Current && freshness == Freshness::Recent {
        match (need, member.as_leader()) {
            // A follower's authenticators and authorizers read again before they refuse.
            (Need::Recent, None) => return Ok(Confirmation::Complete),
            (_, Some(leader)) if leader.catch_up(REVISION_WAIT_MAX).await => {
                return Ok(match need {
                    Need::Recent => Confirmation::OfRefusal(leader),
                    _ => Confirmation::UnlessLogged(Arc::new(UnconfirmedWrite::new(leader))),
                });
            }
            _ => {}
        }
    }

    // The handler chain reports an invalid timeout, once it knows the client.
    let limit = head.and_then(|head| timeout::of(head.query).ok());
    timeout::within(limit.unwrap_or(REQUEST_MAX), Box::pin(confirm(state, freshness))).await?;
    Ok(Confirmation::Complete)
}

/// Makes a linearizable read. A stale member also tries a read, because its majority may have just
/// returned. It gives up early, so that its clients soon go to another member.
async fn confirm(state: &ServerState, freshness: Freshness) -> Result<(), Status> {
    let read = consistency::newest(state);
    let confirmed = match freshness {
        Freshness::Stale(age) => {
            model::mark!("request-reached-stale-member");
            rt::timeout(STALE_WAIT_MAX, read).await.ok_or_else(|| consistency::stale(age))?
        }
        Freshness::Recent | Freshness::Unknown => read.await,
    };
    confirmed.map(drop)
}

impl Confirmation {
    /// Returns the handle through which the request must submit its first command, if any.
    pub(crate) fn unconfirmed_write(&self) -> Option<Arc<UnconfirmedWrite>> {
        match self {
            Self::UnlessLogged(write) => Some(write.clone()),
            Self::Complete | Self::OfRefusal(_) => None,
        }
    }

    /// Returns `answer` if it is right.
    ///
    /// # Errors
    /// 503 in its place, if the member cannot confirm that it was the leader all the time. The
    /// request has then changed nothing.
    pub(crate) async fn finish(
        self,
        state: &ServerState,
        answer: Result<Response, Status>,
    ) -> Result<Response, Status> {
        let code = answer.as_ref().map_or_else(|status| status.code, |ok| ok.code.as_u16());
        let leader = match &self {
            // A failure of the server states nothing about the cluster.
            _ if code >= 500 || injected(Bug::AnswerNotConfirmed) => return answer,
            Self::OfRefusal(leader) if code >= 400 => leader,
            Self::UnlessLogged(write) if write.first_command() != Some(FirstCommand::Logged) => {
                &write.leader
            }
            _ => return answer,
        };
        Box::pin(consistency::newest(state)).await?;
        if !leader.is_current() {
            model::mark!("leader-changed-before-answer");
            return Err(Status::unavailable(
                "the leader changed during this request, which has changed nothing: send it again",
            ));
        }
        answer
    }
}

impl RequestHead<'_> {
    /// Classifies the request. Whatever is not known to need less needs a current view.
    fn need(&self, state: &ServerState) -> Need {
        // Such a client gets a health check, the version, or 401.
        if self.http.user.is_none() && bearer::token(&self.http.headers).is_none() {
            return Need::Nothing;
        }
        if self.is_forwarded {
            return Need::Current;
        }
        match self.route {
            Route::Resource(target) => self.need_of_resource(state, target),
            _ if self.http.method == Method::GET => self.need_of_url(state),
            _ => Need::Current,
        }
    }

    /// Returns what a GET of a non-resource URL needs.
    fn need_of_url(&self, state: &ServerState) -> Need {
        match (info::trim_path(self.path), self.as_of) {
            _ if public_paths::allows_anonymous(self.path) => Need::Nothing,
            ("/metrics" | "/metrics/slis" | "/rutter/v1/status", _) => Need::Nothing,
            // A backup may save the last member's log. Its answers say whether they are confirmed.
            (
                "/rutter/v1/backup/base" | "/rutter/v1/backup/entries" | "/rutter/v1/backup/keys",
                _,
            ) if self.has_administrator_certificate() => Need::Nothing,
            // The last parameter of a name counts for the operator's requests.
            ("/rutter/v1/log", _) => self.need_of_past(state, number(self.query.all("to").last())),
            // kubectl needs the discovery documents of a past revision before it reads objects.
            (path, Some(AsOf::Revision(revision))) if !path.starts_with("/rutter/") => {
                self.need_of_past(state, Some(*revision))
            }
            _ => Need::Current,
        }
    }

    /// Returns what a request for a resource needs, from the handler that will answer it.
    fn need_of_resource(&self, state: &ServerState, target: &RequestInfo) -> Need {
        let handler = Handler::of(&self.http.method, target, self.query);
        if handler == Handler::Get && history::is_moment(target) {
            return self.need_of_past(state, number(Some(&target.name)));
        }
        // The debugger and the reviews always look at the present too.
        if target.group == api::history::GROUP || history::is_review(&self.http.method, target) {
            return Need::Current;
        }
        match (handler, self.as_of) {
            (Handler::Get | Handler::GetScale | Handler::List, Some(AsOf::Revision(revision))) => {
                self.need_of_past(state, Some(*revision))
            }
            // Only a current view knows which revision belongs to a time.
            (_, Some(_)) => Need::Current,
            (Handler::Get | Handler::List | Handler::Watch, None) => {
                self.need_of_read(state, handler)
            }
            // No condition covers the objects that an eviction counts, or those that the deletion
            // of a collection has not seen. So these two writes are missing here.
            (
                Handler::Create
                | Handler::Update
                | Handler::Patch
                | Handler::Delete
                | Handler::UpdateScale
                | Handler::PatchScale
                | Handler::Bind,
                None,
            ) => Need::CurrentUnlessLogged,
            _ => Need::Current,
        }
    }

    /// Returns what a get, list or watch needs. Only a `resourceVersion` that this member has
    /// reached, such as 0, allows an old state.
    fn need_of_read(&self, state: &ServerState, handler: Handler) -> Need {
        let revision = number(self.query.get("resourceVersion"));
        // A continue token may come from a member that is ahead of this one.
        if self.query.get("continue").is_some() || !has_revision(state, revision) {
            return Need::Current;
        }
        if handler == Handler::List && self.query.get("resourceVersionMatch") == Some("Exact") {
            return self.need_of_past(state, revision);
        }
        Need::Recent
    }

    /// Returns what a read of a past revision needs. A revision never changes, but the right to
    /// read it can be revoked.
    fn need_of_past(&self, state: &ServerState, revision: Option<u64>) -> Need {
        if !has_revision(state, revision) {
            Need::Current
        } else if self.has_administrator_certificate() {
            Need::Nothing
        } else {
            Need::Recent
        }
    }

    /// Unlike a token, a certificate proves its groups without the view.
    fn has_administrator_certificate(&self) -> bool {
        let user = self.http.user.as_ref();
        user.is_some_and(|user| user.in_group(ADMINISTRATORS) || user.in_group(MASTERS))
    }
}

/// Parses a revision. An invalid number allows no exception, and its handler reports it.
fn number(text: Option<&str>) -> Option<u64> {
    text.filter(|text| text.bytes().all(|byte| byte.is_ascii_digit()))?.parse().ok()
}

fn has_revision(state: &ServerState, revision: Option<u64>) -> bool {
    revision.is_some_and(|revision| revision <= state.member().view().revision().0)
}
