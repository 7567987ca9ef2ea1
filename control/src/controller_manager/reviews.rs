//! Gets the answers of admission webhooks and policies for the keys whose decisions have questions,
//! and keeps them for the next decision.
//!
//! That decision reads the newest view, at the time of the first one. If the objects change faster
//! than a webhook answers, the key is decided on the view that it asked about; the conditions of
//! its writes still protect it. A refusal holds for a growing pause, so that the key's own Events
//! and status do not make it ask again.
//!
//! Of similar writes, the first is asked about alone, and then several at a time. A new leader asks
//! again.
use super::ready_keys::ControllerKey;
use super::work_queue::SubmitResult;
use crate::limits::{
    QUESTIONS_AT_ONCE_MAX, QUESTIONS_PER_ROUND_MAX, REFUSAL_PAUSE_FIRST, REFUSAL_PAUSE_MAX,
    REVIEW_ROUNDS_MAX, REVIEW_ROUNDS_ON_NEWEST_VIEW, WAITING_BYTES_MAX,
    WAITING_BYTES_PER_NAMESPACE_MAX, WAITING_KEYS_MAX, WAITING_KEYS_PER_NAMESPACE_MAX,
};
use api::admission::question::{Question, Review};
use api::typed::core_v1::Namespace;
use apiserver::server::ApiServer;
use controllers::framework::admission::{self, Admission, OpenQuestion};
use futures::future::join_all;
use model::answers::{Action, Answers, NO_ANSWERS};
use model::object::Uid;
use model::revision::Millis;
use std::collections::BTreeMap;
use std::sync::Arc;
use store::context::Context;
use store::view::View;

/// The inputs of one decision.
#[derive(Clone)]
pub(super) struct Inputs {
    pub(super) view: Arc<View>,
    /// The webhooks and policies of `view`.
    pub(super) admission: Arc<Admission>,
    now: Millis,
    leading_since: Millis,
    answers: Option<Arc<Answers>>,
    /// The view is not the newest one, so the key must be decided once more.
    pub(super) is_behind: bool,
}

/// The reviews of one leader's term.
#[derive(Default)]
pub(super) struct Reviews {
    /// The value of `Context::leading_since` for the next decisions.
    pub(super) leading_since: Millis,
    admission: Arc<Admission>,
    keys: BTreeMap<ControllerKey, KeyReview>,
    /// The keys that wait for answers, by namespace, each with the bytes of its questions.
    waiting: BTreeMap<Arc<str>, BTreeMap<ControllerKey, usize>>,
    waiting_keys: usize,
    waiting_bytes: usize,
}

#[derive(Default)]
struct KeyReview {
    answers: Option<Arc<Answers>>,
    /// The inputs of the last decision that asked, until a decision is submitted.
    asked: Option<Inputs>,
    /// The rounds of questions since the last submitted decision.
    rounds: u32,
    /// The conflicts that the answers have outlived.
    conflicts: u32,
    /// The refusals hold until this time, unless the key's object gets another generation.
    pause: Option<(Millis, Option<(Uid, u64)>)>,
    /// The pauses since a write was last admitted.
    pauses: u32,
}

impl Inputs {
    pub(super) fn context(&self) -> Context<'_> {
        let answers = self.answers.as_deref().unwrap_or(&NO_ANSWERS);
        Context { view: &self.view, now: self.now, answers, leading_since: self.leading_since }
    }
}

impl Reviews {
    pub(super) fn new(view: &View) -> Self {
        Self {
            admission: Arc::new(Admission::of_new_leader(view)),
            leading_since: view.time(),
            ..Self::default()
        }
    }

    /// Reads the webhooks and policies of the newest view. If they have changed, all pauses end,
    /// and their keys are returned.
    pub(super) fn update(&mut self, view: &View) -> Vec<ControllerKey> {
        if self.admission.is_current(view) || !Arc::make_mut(&mut self.admission).update(view) {
            return Vec::new();
        }
        let paused = self.keys.iter_mut().filter_map(|(item, review)| {
            review.pause.as_mut()?.0 = Millis(0);
            Some(item.clone())
        });
        paused.collect()
    }

    /// Whether `update` can return a key.
    pub(super) fn has_keys(&self) -> bool {
        !self.keys.is_empty()
    }

    /// The inputs of the key's next decision. `view` is that of the last `update`.
    pub(super) fn inputs(&mut self, item: &ControllerKey, view: &Arc<View>, now: Millis) -> Inputs {
        let admission = self.admission.clone();
        let fresh = Inputs {
            view: view.clone(),
            admission,
            now: view.time(),
            leading_since: self.leading_since,
            answers: None,
            is_behind: false,
        };
        let Some(review) = self.keys.get_mut(item) else { return fresh };

        let has_ended =
            |(until, object): (Millis, _)| until <= now || object != generation(view, item);
        if review.asked.is_none() && review.pause.is_some_and(has_ended) {
            *review = KeyReview { pauses: review.pauses, ..KeyReview::default() };
        }
        let answers = review.answers.clone();
        match &review.asked {
            None => Inputs { answers, ..fresh },
            Some(asked) if review.rounds < REVIEW_ROUNDS_ON_NEWEST_VIEW => {
                Inputs { answers, now: asked.now, ..fresh }
            }
            Some(asked) => {
                model::mark!("review-continues-on-old-view");
                Inputs { answers, is_behind: true, ..asked.clone() }
            }
        }
    }

    /// Returns the future that asks, and yields all answers of the key. Returns `None` if too many
    /// keys wait, or this one has asked too often.
    pub(super) fn ask(
        &mut self,
        api: &ApiServer,
        item: &ControllerKey,
        inputs: Inputs,
        mut questions: Vec<OpenQuestion>,
    ) -> Option<impl Future<Output = Answers> + use<>> {
        questions.truncate(QUESTIONS_PER_ROUND_MAX);
        let bodies = questions.iter().filter_map(|open| open.question.new.as_ref());
        let bytes = bodies.map(|body| body.text.len()).sum::<usize>();
        let tenant = tenant(item);
        let asked_too_often =
            self.keys.get(item).is_some_and(|review| review.rounds >= REVIEW_ROUNDS_MAX);
        if self.is_full(tenant, bytes) || asked_too_often {
            self.keys.remove(item);
            return None;
        }

        let earlier = self.waiting.entry(tenant.into()).or_default().insert(item.clone(), bytes);
        assert!(earlier.is_none(), "a key is not decided while it waits for answers");
        self.waiting_keys += 1;
        self.waiting_bytes += bytes;
        let review = self.keys.entry(item.clone()).or_default();
        review.rounds += 1;
        let api = api.clone();
        let view = inputs.view.clone();
        let mut answers = inputs.context().answers.clone();
        review.asked = Some(inputs);
        Some(async move {
            admission::record(&mut answers, &view, review_all(&api, &view, questions).await);
            answers
        })
    }

    /// Whether another key of `tenant`, with questions of this size, would exceed a limit.
    fn is_full(&self, tenant: &str, bytes: usize) -> bool {
        if self.waiting_keys >= WAITING_KEYS_MAX || self.waiting_bytes + bytes > WAITING_BYTES_MAX {
            return true;
        }
        // The first key of a namespace may exceed the namespace's bytes, or it could never ask.
        // `answered` removes a namespace with its last key.
        let Some(own) = self.waiting.get(tenant) else { return false };
        own.len() >= WAITING_KEYS_PER_NAMESPACE_MAX
            || own.values().sum::<usize>() + bytes > WAITING_BYTES_PER_NAMESPACE_MAX
    }

    /// Keeps the result of `ask`.
    pub(super) fn answered(&mut self, item: &ControllerKey, answers: Answers) {
        let namespace = self.waiting.get_mut(tenant(item)).expect("the key waits");
        self.waiting_bytes -= namespace.remove(item).expect("the key waits");
        self.waiting_keys -= 1;
        if namespace.is_empty() {
            self.waiting.remove(tenant(item));
        }
        self.keys.entry(item.clone()).or_default().answers = Some(Arc::new(answers));
    }

    /// Ends a decision that does not ask. Returns when the key's refusals end, if it has any.
    pub(super) fn finished(
        &mut self,
        item: &ControllerKey,
        result: SubmitResult,
        now: Millis,
    ) -> Option<Millis> {
        let mut review = self.keys.remove(item)?;
        let answers = review.answers.clone()?;
        review.rounds = 0;
        if result == SubmitResult::Conflict && review.conflicts < REVIEW_ROUNDS_MAX {
            model::mark!("reviewed-decision-conflicted");
            // The answers stay, so that the retry need not call the webhooks again.
            review.conflicts += 1;
        } else if answers.refused.is_empty() {
            return None;
        } else if let Some(asked) = review.asked.take() {
            // Only the refusals stay. Their pause doubles, unless another write has got through.
            review.conflicts = 0;
            if review.pause.is_none() {
                let is_progress = result == SubmitResult::Applied && !answers.admitted.is_empty();
                review.pauses = review.pauses.saturating_sub(u32::from(is_progress));
                model::mark!("controller-paused-by-admission");
                let pause =
                    super::work_queue::delay(review.pauses, REFUSAL_PAUSE_FIRST, REFUSAL_PAUSE_MAX);
                review.pause = Some((Millis(now.0 + pause), generation(&asked.view, item)));
                review.pauses += 1;
            }
            let began = answers.began;
            let refused = answers.refused.clone();
            review.answers = Some(Arc::new(Answers { began, refused, ..Answers::default() }));
        }

        let until = review.pause.map(|(until, _)| until);
        self.keys.insert(item.clone(), review);
        until
    }
}

/// The namespace whose limits a key uses. Other cluster-scoped keys share those of their resource.
fn tenant((_, key): &ControllerKey) -> &str {
    match &*key.namespace {
        "" if &*key.resource == Namespace::RESOURCE => &key.name,
        "" => &key.resource,
        namespace => namespace,
    }
}

fn generation(view: &View, (_, key): &ControllerKey) -> Option<(Uid, u64)> {
    view.get_key(key).map(|object| (object.uid, object.facet.generation))
}

/// Asks the questions in groups of similar ones. Questions are alike if rules and selectors cannot
/// tell them apart, or if they create objects of one resource. Their groups do not wait for each
/// other.
async fn review_all(
    api: &ApiServer,
    view: &Arc<View>,
    questions: Vec<OpenQuestion>,
) -> Vec<(OpenQuestion, Result<Review, String>)> {
    let mut groups: BTreeMap<_, Vec<OpenQuestion>> = BTreeMap::new();
    for open in questions {
        let Question { action, key, old, .. } = &open.question;
        let labels = old.as_ref().map(|old| old.facet.labels.clone());
        let group = (*action, key.resource.clone(), key.namespace.clone(), labels);
        groups.entry(group).or_default().push(open);
    }
    let reviews = groups.into_values().map(|group| review_group(api, view, group));
    join_all(reviews).await.into_iter().flatten().collect()
}

/// Asks the first question of a group alone, and then the others in batches. After a refused create
/// or a webhook's failure, the rest gets the same refusal without a call. So a refused ReplicaSet
/// of 100 pods costs one call.
async fn review_group(
    api: &ApiServer,
    view: &Arc<View>,
    questions: Vec<OpenQuestion>,
) -> Vec<(OpenQuestion, Result<Review, String>)> {
    let (first, rest) = questions.split_at(1);
    let mut reviews = Vec::with_capacity(questions.len());
    let mut stop = None;
    for batch in std::iter::once(first).chain(rest.chunks(QUESTIONS_AT_ONCE_MAX)) {
        for review in join_all(batch.iter().map(|open| api.review(view, &open.question))).await {
            if let Err(status) = &review
                && (status.code >= 500 || first[0].question.action == Action::Create)
            {
                stop.get_or_insert_with(|| status.message.clone());
            }
            reviews.push(review.map_err(|status| status.message.clone()));
        }
        if let Some(message) = stop.take() {
            reviews.resize(questions.len(), Err(message));
            break;
        }
    }
    questions.into_iter().zip(reviews).collect()
}
