//! Measures small pushes, searches of the newest records, and bursts.

use std::time::{Duration, Instant};

use crate::sender::{Answer, Lines, Load};
use crate::system::{Program, Question, System};
use crate::table::{Figures, compare, quantile};
use logmesh_tests::size_from_env;

/// Measures the CPU time of pushes with their sealing, and searches right after them.
pub(crate) fn small(lines: &Lines, nodes: usize, (records_in_push, rate): (u64, u64)) {
    let load = Load::new((records_in_push, rate), seconds(20));
    compare(
        &format!("a mesh of {nodes}, {rate} records a second, {records_in_push} a push"),
        &Program::all(nodes),
        |program| {
            let system = program.start(nodes, |_, _| ());
            let before = system.cpu_seconds();
            let answers = load.send(&system, lines, GRACE);
            system.wait_searchable();
            let (pushed, mut searches) = (system.cpu_seconds(), Figures::new());
            for question in [&ERRORS, &COUNT, &WORD, &LATEST] {
                let times = Vec::from_iter((0..9).map(|_| system.ask(question, ALL_SECONDS).0));
                searches.push((format!("{}, ms", question.name), quantile(times.iter().copied(), 0.5)));
                searches.push(("  its first run, ms".to_owned(), times[0]));
            }
            let searched = system.cpu_seconds();
            system.wait_sealed();
            let cpu = pushed - before + system.cpu_seconds() - searched;
            let mut figures = vec![("CPU time for a record, µs".to_owned(), cpu * 1e6 / load.stored(&answers) as f64)];
            figures.extend(delays(&answers).into_iter().chain(searches));
            check(&system, load.stored(&answers));
            figures
        },
    );
}

/// Measures counts of the last 30 seconds while three nodes take the peak of the mission.
pub(crate) fn peak(lines: &Lines) {
    for (is_balanced, title) in
        [(false, "the peak, each stream on one node"), (true, "the peak behind a load balancer")]
    {
        let load = Load { is_balanced, ..Load::new((100, 36_000), 30 + seconds(15)) };
        compare(title, &Program::all(3), |program| {
            let (system, questions) = (program.start(3, |_, _| ()), [&COUNT, &ERRORS, &WORD, &LATEST]);
            let mut times = [const { Vec::new() }; 4];
            let (answers, cores) = std::thread::scope(|scope| {
                let (sender, before) = (scope.spawn(|| load.send(&system, lines, GRACE)), system.cpu_seconds());
                std::thread::sleep(Duration::from_secs(30));
                let cores = (system.cpu_seconds() - before) / 30.0;
                for turn in (0..questions.len()).cycle().take_while(|_| !sender.is_finished()) {
                    times[turn].push(system.ask(questions[turn], 30).0);
                    std::thread::sleep(Duration::from_millis(250));
                }
                (sender.join().expect("the sender does not panic"), cores)
            });
            let mut figures = vec![("cores for the pushes".to_owned(), cores)];
            figures.extend(delays(&answers));
            let name = |question: &&Question| format!("{} of the last 30 s, ms", question.name);
            figures.extend(questions.iter().map(name).zip(times.map(|times| quantile(times.into_iter(), 0.5))));
            check(&system, load.stored(&answers));
            figures
        });
    }
}

/// Measures three nodes with their third of a tenfold burst, and with all of it.
pub(crate) fn burst(lines: &Lines) {
    for rate in [120_000, 360_000] {
        let load = Load::new((1_000, rate), seconds(60));
        compare(&format!("three nodes, {rate} records a second, 1000 a push"), &Program::all(3), |program| {
            let (system, began) = (program.start(3, |_, _| ()), Instant::now());
            let answers = load.send(&system, lines, Duration::ZERO);
            let (sent, refused) = (began.elapsed(), answers.iter().filter(|answer| !answer.is_stored));
            let since_sent = |answer: &Answer| answer.since_sent.as_secs_f64();
            let memory = system.mesh().nodes.iter().map(|node| node.memory("VmHWM") as f64 / 1e6);
            let mut figures = vec![
                ("records stored in a second".to_owned(), load.stored(&answers) as f64 / sent.as_secs_f64()),
                ("pushes refused with a 429".to_owned(), refused.clone().count() as f64),
                ("the slowest 429 after its request, s".to_owned(), quantile(refused.map(since_sent), 1.0)),
                ("the slowest answer after its request, s".to_owned(), quantile(answers.iter().map(since_sent), 1.0)),
                ("peak memory of a node, MB".to_owned(), quantile(memory, 1.0)),
            ];
            figures.extend(delays(&answers));
            system.wait_sealed();
            figures.push(("time until all is sealed, s".to_owned(), (began.elapsed() - sent).as_secs_f64()));
            check(&system, load.stored(&answers));
            figures
        });
    }
}

fn delays(answers: &[Answer]) -> [(String, f64); 2] {
    let stored = answers.iter().filter(|answer| answer.is_stored).map(|answer| answer.since_due.as_secs_f64() * 1e3);
    [50, 99].map(|percent| {
        (format!("{percent} % of the pushes are stored within, ms"), quantile(stored.clone(), f64::from(percent) / 1e2))
    })
}

fn check(system: &System, stored: u64) {
    assert_eq!(system.ask(&COUNT, ALL_SECONDS).1, stored, "each acknowledged record counts once");
}

fn seconds(default: u64) -> u64 {
    size_from_env("LOGMESH_BENCH_SECONDS", default)
}

const COUNT: Question =
    Question { name: "a count", logql: r#"sum(count_over_time({job="bench"}[RANGE]))"#, logsql: "| count() n" };
const ERRORS: Question = Question {
    name: "errors by service",
    logql: r#"sum by (service_name) (count_over_time({job="bench"} | json | level="error" [RANGE]))"#,
    logsql: "level:=error | stats by (service_name) count() n",
};
const WORD: Question = Question {
    name: "a count of a word",
    logql: r#"sum(count_over_time({job="bench"} |= "timeout" [RANGE]))"#,
    logsql: "timeout | count() n",
};
const LATEST: Question = Question {
    name: "the latest lines with a phrase",
    logql: r#"{job="bench"} |= "is not updated""#,
    logsql: r#""is not updated" | last 100 by (_time)"#,
};
/// A range that covers all pushes.
const ALL_SECONDS: u64 = 1_800;
/// How long a sender that is behind goes on.
const GRACE: Duration = Duration::from_secs(10);
