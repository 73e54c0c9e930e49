//! Cancels the execution of queries. Runners check for cancellation at each line. Templates and regular expressions
//! also check while they process a line, because a single line can take long.

use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use thiserror::Error;

/// A flag that cancels a query. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct Interrupt(Arc<AtomicBool>);

/// The work was cancelled.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("the query was cancelled")]
pub struct Interrupted;

impl Interrupt {
    /// Cancels all work that checks this flag. This cannot be undone.
    pub fn raise(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    /// Returns whether the work was cancelled.
    #[inline]
    pub fn is_raised(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }

    /// Fails if the work was cancelled.
    #[inline]
    pub fn check(&self) -> Result<(), Interrupted> {
        if self.is_raised() { Err(Interrupted) } else { Ok(()) }
    }

    /// Runs `work` on this thread and makes this flag available to deeply nested code, such as searches with regular
    /// expressions. After a cancellation, the return value is meaningless.
    pub fn within<T>(&self, work: impl FnOnce() -> T) -> T {
        let _restore = Restore(CURRENT.replace(Some(self.clone())));
        work()
    }

    /// Returns the flag for the work of the current thread, so that other threads can take part in it.
    pub fn here() -> Self {
        CURRENT.with_borrow(|here| here.clone().unwrap_or_default())
    }

    /// Returns whether the work of the current thread was cancelled.
    #[inline]
    pub fn is_raised_here() -> bool {
        CURRENT.with_borrow(|here| here.as_ref().is_some_and(Interrupt::is_raised))
    }
}

thread_local! {
    /// The flag for the current work of this thread. Passing it as an argument would slow down all filters, although
    /// only long searches and some template functions check it.
    static CURRENT: RefCell<Option<Interrupt>> = const { RefCell::new(None) };
}

/// Restores the previous flag, even after a panic.
struct Restore(Option<Interrupt>);

impl Drop for Restore {
    fn drop(&mut self) {
        CURRENT.set(self.0.take());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_flag_applies_to_the_thread_while_the_work_runs() {
        let (outer, inner) = (Interrupt::default(), Interrupt::default());
        outer.raise();
        assert!(!Interrupt::is_raised_here());
        outer.within(|| {
            assert!(Interrupt::is_raised_here());
            inner.within(|| assert!(!Interrupt::is_raised_here()));
            let _ = std::panic::catch_unwind(|| inner.within(|| panic!("a line is broken")));
            assert!(Interrupt::is_raised_here());
            std::thread::scope(|scope| {
                scope.spawn(|| assert!(!Interrupt::is_raised_here()));
            });
        });
        assert!(!Interrupt::is_raised_here());
    }
}
