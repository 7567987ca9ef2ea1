//! Marks of rare states, and rare branches. Both exist for the simulator.
//!
//! Code calls [`mark!`](crate::mark) where something unusual has happened, such as a retry, a
//! recovery, a lost race or a limit. The simulator reports the marks that no run has reached, and
//! its search varies the runs that have reached new ones. With
//! [`rare_branch!`](crate::rare_branch), code lets the simulator make a legal but unusual choice,
//! such as a tiny batch. The ideas come from TigerBeetle's marks and FoundationDB's `BUGGIFY`.
//!
//! Outside a simulation, either costs the test of one thread-local flag. A mark returns nothing, so
//! pure code may have one. A rare branch changes what happens, so pure code must have none.
use std::cell::{Cell, RefCell};
use std::rc::Rc;

#[doc(hidden)]
pub use linkme;

/// A marked place in the code.
#[derive(Debug)]
pub struct Mark {
    /// A name that no other mark has, such as `log-truncated`. Corpora and scenarios contain it.
    pub name: &'static str,
    /// The source file, from the root of the repository.
    pub file: &'static str,
    /// Whether this is a rare branch, which counts as reached when it is taken.
    pub is_branch: bool,
}

/// The marks of all crates of the program, in no particular order. The linker collects them.
#[linkme::distributed_slice]
pub static ALL_MARKS: [Mark];

/// Receives the marks of one thread.
pub trait Observer {
    /// The code has reached `mark`.
    fn reached(&self, mark: &'static Mark);

    /// Returns whether the code shall take this rare branch now.
    fn takes_branch(&self, mark: &'static Mark) -> bool;
}

thread_local! {
    /// Whether `OBSERVER` is set. This flag has no destructor, so it is cheaper to read.
    static IS_OBSERVED: Cell<bool> = const { Cell::new(false) };
    static OBSERVER: RefCell<Option<Rc<dyn Observer>>> = const { RefCell::new(None) };
}

/// Sets or removes the observer of this thread.
pub fn set_observer(observer: Option<Rc<dyn Observer>>) {
    IS_OBSERVED.set(observer.is_some());
    OBSERVER.set(observer);
}

impl Mark {
    /// Tells the thread's observer that the code is here. Returns whether the mark counts as
    /// reached, which for a rare branch is the observer's choice.
    #[inline]
    pub fn visit(&'static self) -> bool {
        IS_OBSERVED.get() && self.notify()
    }

    #[cold]
    #[inline(never)]
    fn notify(&'static self) -> bool {
        let Some(observer) = OBSERVER.with_borrow(Clone::clone) else { return false };
        let is_reached = !self.is_branch || observer.takes_branch(self);
        if is_reached {
            observer.reached(self);
        }
        is_reached
    }
}

/// Registers a mark, and visits it.
#[doc(hidden)]
#[macro_export]
macro_rules! visit_mark {
    ($name:literal, $is_branch:literal) => {{
        #[$crate::marks::linkme::distributed_slice($crate::marks::ALL_MARKS)]
        #[linkme(crate = $crate::marks::linkme)]
        static MARK: $crate::marks::Mark =
            $crate::marks::Mark { name: $name, file: file!(), is_branch: $is_branch };
        MARK.visit()
    }};
}

/// Marks a rare state: `mark!("log-truncated")`, or `mark!("batch-full", if size == limit)`. The
/// condition is evaluated in every build, so it must be cheap.
#[macro_export]
macro_rules! mark {
    ($name:literal) => {{
        $crate::visit_mark!($name, false);
    }};
    ($name:literal, if $condition:expr) => {{
        if $condition {
            $crate::mark!($name);
        }
    }};
}

/// Returns whether to take a legal but rare branch: `if rare_branch!("tiny-batch") { 1 } else { n
/// }`. It is always false outside a simulation.
#[macro_export]
macro_rules! rare_branch {
    ($name:literal) => {
        $crate::visit_mark!($name, true)
    };
}

/// Fails a test that ends without having reached a mark on its own thread. It shows that a test
/// covers a state which the simulator cannot reach. A thread can have only one at a time.
#[cfg(any(test, feature = "testing"))]
#[must_use]
pub struct ExpectedMarks(Rc<MissingMarks>);

/// The names of the marks that a test has not reached yet.
#[cfg(any(test, feature = "testing"))]
struct MissingMarks(RefCell<Vec<&'static str>>);

#[cfg(any(test, feature = "testing"))]
impl ExpectedMarks {
    /// Requires that this thread reaches all these marks before the result is dropped.
    pub fn new(names: &[&'static str]) -> Self {
        let missing = Rc::new(MissingMarks(RefCell::new(names.to_vec())));
        set_observer(Some(missing.clone()));
        Self(missing)
    }
}

#[cfg(any(test, feature = "testing"))]
impl Observer for MissingMarks {
    fn reached(&self, mark: &'static Mark) {
        self.0.borrow_mut().retain(|name| *name != mark.name);
    }

    fn takes_branch(&self, _: &'static Mark) -> bool {
        false
    }
}

#[cfg(any(test, feature = "testing"))]
impl Drop for ExpectedMarks {
    fn drop(&mut self) {
        set_observer(None);
        let missing = self.0.0.take();
        assert!(missing.is_empty() || std::thread::panicking(), "not reached: {missing:?}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fill(size: usize) {
        mark!("example-full", if size == 3);
    }

    #[test]
    fn a_mark_is_listed_before_it_is_reached() {
        assert!(ALL_MARKS.iter().any(|mark| mark.name == "example-full" && mark.file == file!()));
        let _marks = ExpectedMarks::new(&["example-full"]);
        fill(3);
    }

    #[test]
    #[should_panic(expected = "not reached")]
    fn a_test_fails_without_its_mark() {
        let _marks = ExpectedMarks::new(&["example-full"]);
        fill(2);
    }

    #[test]
    fn no_rare_branch_is_taken_without_an_observer() {
        assert!(!rare_branch!("example-branch"));
    }
}
