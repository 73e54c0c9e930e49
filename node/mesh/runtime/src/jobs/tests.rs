//! Tests restarts and their pauses in virtual time.

use tokio::sync::mpsc;
use tokio::time::sleep;

use super::*;

/// Starts a job whose runs take these numbers of seconds and then fail. Returns the pauses between them in milliseconds.
async fn pauses(runs: &[u64]) -> Vec<u128> {
    let (sender, mut times) = mpsc::channel(100);
    Jobs::default().spawn("job", (Vec::from(runs).into_iter(), sender), |(runs, times)| {
        Box::pin(async move {
            times.send(Instant::now()).await.unwrap();
            let Some(seconds) = runs.next() else { return Ok(()) };
            sleep(Duration::from_secs(seconds)).await;
            times.send(Instant::now()).await.unwrap();
            Err(Failure::new("no"))
        })
    });
    let mut pauses = Vec::new();
    times.recv().await.unwrap();
    while let Some(failed) = times.recv().await {
        pauses.push((times.recv().await.unwrap() - failed).as_millis());
    }
    pauses
}

#[tokio::test(start_paused = true)]
async fn pauses_double_up_to_a_limit_and_begin_again_after_a_long_run() {
    assert_eq!(pauses(&[0; 9]).await, [250, 500, 1000, 2000, 4000, 8000, 16_000, 30_000, 30_000]);
    assert_eq!(pauses(&[0, 0, 59, 60, 0]).await, [250, 500, 1000, 250, 500]);
}

#[tokio::test(start_paused = true)]
async fn a_job_keeps_its_queue_after_a_panic() {
    let (jobs, (numbers, queue), (results, mut quotients)) = (Jobs::default(), mpsc::channel(9), mpsc::channel(9));
    let task = jobs.spawn("divide", (queue, results), |(queue, results)| {
        Box::pin(async move {
            while let Some(number) = queue.recv().await {
                let quotient: u32 = tokio::task::spawn_blocking(move || 12_u32.div_euclid(number)).await?;
                results.send(quotient).await.unwrap();
            }
            Ok(())
        })
    });
    let state = || jobs.states().remove("divide").map(|state| (state.phase, state.restarts)).unwrap();
    [0, 4].into_iter().for_each(|number| numbers.try_send(number).unwrap());
    sleep(PAUSE_MIN / 2).await;
    assert_eq!(state(), (Phase::Down, 0));
    let (_, failure) = jobs.states()["divide"].last_failure.clone().unwrap();
    assert_eq!(failure.to_string(), "it panicked");
    assert_eq!(failure.details(), "it panicked: attempt to divide by zero");
    assert_eq!((quotients.recv().await, state()), (Some(3), (Phase::Running, 1)));
    drop(numbers);
    task.await.unwrap();
    assert_eq!(state(), (Phase::Finished, 1));
}

#[tokio::test(start_paused = true)]
async fn a_stopping_node_skips_the_pause_and_a_closed_one_restarts_nothing() {
    let (jobs, started) = (Jobs::default(), Instant::now());
    let task = jobs.spawn("job", (), |()| Box::pin(async { Err(Failure::new("no")) }));
    sleep(PAUSE_MIN / 2).await;
    jobs.restart_now();
    jobs.close();
    task.await.unwrap();
    assert_eq!((jobs.states()["job"].restarts, started.elapsed()), (1, PAUSE_MIN / 2));
}

#[tokio::test(start_paused = true)]
async fn an_essential_job_must_not_end() {
    let jobs = Jobs::default();
    jobs.spawn_essential("job", sleep(Duration::from_secs(2)));
    assert!(timeout(Duration::from_secs(1), jobs.essential_ended()).await.is_err());
    timeout(Duration::from_secs(2), jobs.essential_ended()).await.unwrap();
    assert_eq!(jobs.states()["job"].phase, Phase::Down);
}

#[test]
fn jobs_of_one_name_are_numbered() {
    let jobs = Jobs::default();
    assert_eq!([(); 3].map(|()| jobs.register("job").name), ["job", "job 2", "job 3"]);
}
