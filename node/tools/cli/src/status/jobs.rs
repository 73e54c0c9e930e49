//! The part of `logmesh status` about the background jobs of the node.

use std::time::Duration;

use logmesh_api::status::{Job, JobState};

use super::super::output::{human_count, human_duration, printable};

/// Returns a sentence if the job is down, or has failed within [`RECENT`].
pub(super) fn problem(job: &Job) -> Option<String> {
    let failure = job.last_failure.as_ref()?;
    let ago = Duration::try_from_secs_f64(failure.seconds_ago).unwrap_or_default();
    let (what, advice) = match job.state {
        JobState::Down => {
            ("is down; it failed", "The node tries again by itself. If the job stays down, restart the node")
        }
        _ if ago >= RECENT => return None,
        JobState::Running | JobState::Finished | JobState::Other(_) => {
            ("was restarted; it failed", "If it keeps failing, restart the node")
        }
    };
    let (name, ago, restarts) = (&job.name, human_duration(ago), human_count(job.restarts));
    let cause = format!("{ago} ago: {} (restarts: {restarts})", failure.reason);
    Some(printable(&format!("the job {name} {what} {cause}. The node's log has the details. {advice}")))
}

/// How long a failure stays a problem. Longer than the usual interval of a health check, so that the check sees it.
const RECENT: Duration = Duration::from_secs(10 * 60);

#[cfg(test)]
mod tests {
    use logmesh_api::status::JobFailure;

    use super::*;

    #[test]
    fn a_job_is_a_problem_while_it_is_down_or_has_failed_recently() {
        for (state, seconds_ago, expected) in [
            (JobState::Running, None, None),
            (JobState::Finished, None, None),
            (JobState::Running, Some(600.0), None),
            (
                JobState::Running,
                Some(599.0),
                Some("the job tidy was restarted; it failed 9m 59s ago: it panicked (restarts: 2)"),
            ),
            (
                JobState::Down,
                Some(600.0),
                Some("the job tidy is down; it failed 10m 0s ago: it panicked (restarts: 2)"),
            ),
        ] {
            let last_failure =
                seconds_ago.map(|seconds_ago| JobFailure { reason: "it panicked".to_owned(), seconds_ago });
            let found = problem(&Job { name: "tidy".to_owned(), state, restarts: 2, last_failure });
            assert_eq!(found.as_deref().and_then(|sentence| sentence.split(". ").next()), expected);
        }
    }
}
