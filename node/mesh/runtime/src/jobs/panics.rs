//! Lets tests make a job panic.

use futures::FutureExt;

use super::{Job, Jobs, Outcome, Phase};

impl Jobs {
    /// Makes a running job panic at the point where it waits.
    pub fn cause_panic(&self, name: &str) {
        assert_eq!(self.states()[name].phase, Phase::Running, "{name}");
        self.0.doomed.send_replace(name.to_owned());
    }
}

impl Job {
    pub(super) async fn or_panic(&self, run: impl Future<Output = Outcome>) -> Outcome {
        let doomed = &self.jobs.0.doomed;
        let mut names = doomed.subscribe();
        tokio::select! {
            outcome = run => outcome,
            _ = names.wait_for(|name| *name == self.name).map(drop) => {
                doomed.send_replace(String::new());
                // Unlike `panic!`, this prints no backtrace that would bury the failure of a test.
                std::panic::resume_unwind(Box::new("a planted bug with a secret"))
            }
        }
    }
}
