//! Compares the quality of a model on one node with DuckDB on the exported files: the numbers, the time and the node's memory.

use std::fmt::Write;

use super::bench::{Bench, MEMORY_MAX_MEBIBYTES, mix};
use super::start;
use crate::harness::{Weight, size_from_env};

#[test]
#[ignore = "measures; make bench-quality runs it"]
fn speed_and_memory() {
    let (_turn, predictions) = (Weight::Alone.turn(), size_from_env("LOGMESH_BENCH_PREDICTIONS", FULL_PREDICTIONS));
    let fields = "event:string,id:string,model:string,country:string,score:float,label:int";
    let mut bench = Bench::new(2 * predictions, fields, |body, line| write_line(body, predictions, line));
    let mut is_within_targets = true;
    for (name, by, group) in [("by version", "", "''"), ("by version and group", "country", "country")] {
        let (form, sql) = (format!("{QUESTION}&by={by}"), SQL.replace("THE_GROUP", group));
        let run = bench.compare::<Vec<(String, String, u64, [f64; 5])>>(name, ("/logmesh/v1/quality", &form), &sql);
        let versions = run.answer["data"]["versions"].as_array().unwrap();
        let rows = versions
            .iter()
            .flat_map(|it| if by.is_empty() { std::slice::from_ref(it) } else { it["groups"].as_array().unwrap() });
        assert_eq!(rows.clone().count(), run.rows.len());
        for (ours, (_, _, count, numbers)) in rows.zip(run.rows) {
            assert_eq!(ours["predictions"], count);
            for (metric, theirs) in ["accuracy", "precision", "recall", "log_loss", "auc"].into_iter().zip(numbers) {
                assert!(
                    (ours["metrics"][metric]["value"].as_f64().unwrap() - theirs).abs() < 1e-5,
                    "{metric} {theirs} {ours}"
                );
            }
        }
        is_within_targets &=
            run.growth_mebibytes <= MEMORY_MAX_MEBIBYTES && (run.ratio <= 1.0 || predictions < FULL_PREDICTIONS);
    }
    assert!(is_within_targets, "the query exceeds query.memory_max, or takes longer than DuckDB");
}

/// Writes a line. The predictions take five hours, and so do the outcomes after them, in a scattered order. A tenth of these
/// corrects another one instead, so that its own prediction has no label.
fn write_line(body: &mut String, predictions: u64, line: u64) -> std::fmt::Result {
    let time = start() + line * (5 * 3_600_000_000_000 / predictions);
    let id = if line < predictions { line } else { (line - u64::from(line % 10 == 9)) * 2_147_483_647 % predictions };
    let (score, model, country) =
        (1 + mix(id) % 999_998, 1 + id % 2, ["de", "fr", "us", "jp", "br"][(id / 7 % 5) as usize]);
    if line < predictions {
        let fields = format_args!(r#"\"model\":\"v{model}\",\"country\":\"{country}\",\"score\":0.{score:06}"#);
        return write!(body, r#"["{time}","{{\"event\":\"scored\",\"id\":\"p{id}\",{fields}}}"],"#);
    }
    let label = u8::from(mix(line) % 1_000_000 < score);
    write!(body, r#"["{time}","{{\"event\":\"settled\",\"id\":\"p{id}\",\"label\":{label}}}"],"#)
}

const QUESTION: &str = "prediction={app=`shop`} | json | event=`scored`&outcome={app=`shop`} | json | event=`settled`\
                        &id=id&version=model&score=score&label=label";
/// The latest label counts. The query spares DuckDB the search for predictions that were sent twice.
const SQL: &str = "
    WITH logs AS NOT MATERIALIZED (FROM read_parquet('**/*.parquet')),
    labels AS (SELECT id, arg_max(label, time_unix_nano) AS label FROM logs WHERE event = 'settled' GROUP BY id),
    predictions AS (SELECT id, model, THE_GROUP AS part, score FROM logs WHERE event = 'scored'),
    scores AS (
        SELECT model, part, score, count(*) AS n, coalesce(sum(label), 0)::DOUBLE AS p, coalesce(sum(1 - label), 0)::DOUBLE AS q
        FROM predictions LEFT JOIN labels USING (id) GROUP BY ALL),
    ranked AS (SELECT *, sum(q) OVER (PARTITION BY model, part ORDER BY score ROWS UNBOUNDED PRECEDING) AS below FROM scores)
    SELECT model, part, sum(n), [
        sum(if(score >= 0.5, p, q)) / sum(p + q),
        sum(if(score >= 0.5, p, 0)) / sum(if(score >= 0.5, p + q, 0)),
        sum(if(score >= 0.5, p, 0)) / sum(p),
        -sum(p * ln(score) + q * ln(1 - score)) / sum(p + q),
        sum(p * (below - q / 2)) / sum(p) / sum(q)]
    FROM ranked GROUP BY 1, 2 ORDER BY 1, 2";
const FULL_PREDICTIONS: u64 = 10_000_000;
