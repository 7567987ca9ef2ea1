//! Reads the changes that the caller may see, newest first, with bounded work and memory.
//!
//! A scan fails when it reaches a damaged part of the log, because an answer that is built on the
//! remaining changes would be wrong: an undo would miss a conflict, for example.
//!
//! For the same reason, the end of a budget must never look like the end of the history. As an
//! iterator, a scan ends with `None` only if it has read all matches, and otherwise with an error.
//! A caller that can use a part of them takes [`ScanStep`]s, and says where it has stopped.
use crate::limits::{SCAN_BYTES_MAX, SCAN_FIRST_PAGE, SCAN_PAGES_MAX, SCAN_SHORT_PAGES_MAX};
use crate::past::Past;
use api::status::{Reason, Status};
use model::revision::Revision;
use std::collections::VecDeque;
use store::history::query::{ChangeQuery, DamagedWindow, RecordedChange};

/// The readable changes that match a query. The query's limit counts only those, and is a budget
/// like the others.
pub struct Scan<'a> {
    past: Past<'a>,
    query: ChangeQuery,
    wanted: &'a dyn Fn(&RecordedChange) -> bool,
    page: VecDeque<RecordedChange>,
    /// Where the next page starts; `None` after the last one.
    unexamined: Option<Revision>,
    pages: u32,
    /// The pages that ended at the history's limit of work or memory.
    short_pages: u32,
    bytes: usize,
    /// The newest damaged part that the pages have reached.
    damage: Option<DamagedWindow>,
    skips_damage: bool,
    /// What the error of a scan that is cut advises.
    advice: String,
}

/// The result of reading on in a scan.
#[derive(Debug)]
#[must_use]
pub enum ScanStep {
    Change(RecordedChange),
    /// All matches were read.
    End,
    /// The budget is used up. The revisions up to this one may have further matches.
    Cut(Revision),
}

impl<'a> Scan<'a> {
    #[must_use]
    pub fn new(past: Past<'a>, query: ChangeQuery) -> Self {
        Self::filtered(past, query, &|_| true)
    }

    /// Reads only the changes that are `wanted`. The others cost only the history's budget of work,
    /// so this finds a change behind far more noise than a search among the results does.
    #[must_use]
    pub fn filtered(
        past: Past<'a>,
        query: ChangeQuery,
        wanted: &'a dyn Fn(&RecordedChange) -> bool,
    ) -> Self {
        Self {
            past,
            unexamined: Some(query.through),
            query,
            wanted,
            page: VecDeque::new(),
            pages: 0,
            short_pages: 0,
            bytes: 0,
            damage: None,
            skips_damage: false,
            advice: "give a shorter period, or a revision".into(),
        }
    }

    /// Replaces the next step that the error of a scan that is cut names.
    #[must_use]
    pub fn advice(self, advice: impl Into<String>) -> Self {
        Self { advice: advice.into(), ..self }
    }

    /// For a list of changes, which is still useful with a gap. The caller must report `damage`.
    #[must_use]
    pub fn skipping_damage(self) -> Self {
        Self { skips_damage: true, ..self }
    }

    /// The newest damaged part that the scan has reached.
    #[must_use]
    pub fn damage(&self) -> Option<DamagedWindow> {
        self.damage.filter(|damage| self.rest().is_none_or(|rest| rest < damage.through))
    }

    /// Returns the `through` of a query for the rest, or `None` if all matches were read. A scan
    /// ends early when it has read too much.
    #[must_use]
    pub fn rest(&self) -> Option<Revision> {
        self.page.front().map(|change| change.event.revision).or(self.unexamined)
    }

    /// Returns the next change, or the reason why there is none.
    ///
    /// # Errors
    /// 410 at a damaged part of the log, and 503 if the log cannot be read.
    pub fn step(&mut self) -> Result<ScanStep, Status> {
        Self::step_of(std::slice::from_mut(self))
    }

    /// As `step`, for the newest change of several scans. They are cut as soon as one of them is.
    ///
    /// # Errors
    /// As `step`.
    pub fn step_of(scans: &mut [Self]) -> Result<ScanStep, Status> {
        // An unread scan goes first, so that each `rest` is below the change that is returned.
        let order = |scan: &&mut Self| (scan.rest(), scan.page.is_empty());
        while let Some(scan) = scans.iter_mut().max_by_key(order)
            && scan.query.limit > 0
        {
            if let Some(change) = scan.page.pop_front() {
                scan.query.limit -= 1;
                return Ok(ScanStep::Change(change));
            }
            if !scan.read_page()? {
                break;
            }
        }
        Ok(scans.iter().filter_map(Self::rest).max().map_or(ScanStep::End, ScanStep::Cut))
    }

    /// Returns `false` at the end, or if the scan has read too much.
    fn read_page(&mut self) -> Result<bool, Status> {
        let may_continue = self.pages < SCAN_PAGES_MAX
            && self.short_pages < SCAN_SHORT_PAGES_MAX
            && self.bytes < SCAN_BYTES_MAX;
        let Some(through) = self.unexamined.filter(|_| may_continue) else { return Ok(false) };

        // After an error the scan has ended.
        self.unexamined = None;
        if let Some(damage) = self.damage.filter(|_| !self.skips_damage) {
            return Err(Status::new(410, Reason::Expired, describe_damage(damage)));
        }

        let limit = self.query.limit.min(SCAN_FIRST_PAGE << self.pages);
        let wanted = |change: &RecordedChange| {
            self.past.access.may_read(&change.event.object) && (self.wanted)(change)
        };
        let page =
            self.past.search(&ChangeQuery { through, limit, ..self.query.clone() }, &wanted)?;
        self.pages += 1;
        self.short_pages += u32::from(page.items.len() < limit);
        self.bytes += page.items.iter().map(bytes_of).sum::<usize>();
        self.unexamined = page.unexamined;
        self.page = page.items.into();
        self.damage = self.damage.or(page.damage);
        if let Some(damage) = page.damage.filter(|_| !self.skips_damage) {
            self.page.retain(|change| change.event.revision > damage.through);
            self.unexamined = Some(damage.through);
        }
        Ok(true)
    }
}

impl Iterator for Scan<'_> {
    type Item = Result<RecordedChange, Status>;

    fn next(&mut self) -> Option<Self::Item> {
        match self.step() {
            Ok(ScanStep::Change(change)) => Some(Ok(change)),
            Ok(ScanStep::End) => None,
            Ok(ScanStep::Cut(rest)) => {
                // After an error the scan has ended.
                self.page.clear();
                self.unexamined = None;
                let message = format!(
                    "the search has reached its limit, and has not examined the history up to \
                     revision {rest}; {}",
                    self.advice
                );
                Some(Err(Status::new(413, Reason::RequestEntityTooLarge, message)))
            }
            Err(error) => Some(Err(error)),
        }
    }
}

/// A sentence without a full stop.
#[must_use]
pub fn describe_damage(DamagedWindow { after, through }: DamagedWindow) -> String {
    format!("changes between the revisions {after} and {through} are damaged in this member's log")
}

/// Returns the size of the object before and after a change.
#[must_use]
pub fn bytes_of(change: &RecordedChange) -> usize {
    let event = &change.event;
    event.object.bytes.len() + event.before.as_ref().map_or(0, |before| before.bytes.len())
}
