//! Tests that a window index rules out streams by the condition of a scan, and only those that cannot meet it.

use std::time::Duration;

use logmesh_base::condition::{Condition, Field, FieldSource, Spelling};
use logmesh_base::segment::ExtentId;
use logmesh_base::time::{TimeRange, Timestamp};

use super::world::{ALWAYS, BatchRows, RowOf, World, at, hour, segment, texts};
use crate::keys::{Family, extent_key};
use crate::{ScanRequest, Settings};

#[test]
fn a_field_that_an_hour_lacks_leaves_only_the_streams_with_such_a_label() {
    let world = stored(&|_| (Vec::new(), r#"{"user":"a"}"#.to_owned()));
    let (db, id) = (world.store.db(), ExtentId { segment: segment(0), from: 0, to: 1 });
    db.rocks.delete_cf(db.family(Family::Extents), extent_key(&id)).unwrap();
    let either = |name: &str| Condition::any([field(FieldSource::Json, name), label(name, "APP-60"), codes()]);
    let both = Condition::all([either("app"), field(FieldSource::Json, "user")]);
    for (condition, lines, damaged) in [
        (either("app"), 50, 0),
        (both, 50, 0),
        (either("pod"), 0, 0),
        (field(FieldSource::Metadata, "user"), 0, 0),
        (either("user"), 50, 1),
    ] {
        let (found, missed) = scan(&world, &condition);
        assert_eq!((found.len().div_ceil(50) * 50, missed), (lines, damaged), "{condition:?}");
    }
}

#[test]
fn a_line_outside_the_labelled_streams_is_found_by_any_of_its_fields() {
    let metadata = vec![("app".to_owned(), "app-60".to_owned())];
    for (odd, condition) in [
        ((Vec::new(), r#"{"app":"app-60"}"#), field(FieldSource::Json, "app")),
        ((Vec::new(), "it is app=app-60"), field(FieldSource::Logfmt, "app")),
        ((Vec::new(), "\x1b[1mapp\x1b[0m"), codes()),
        ((metadata.clone(), "{}"), field(FieldSource::Metadata, "app")),
    ] {
        let usual = (Vec::new(), r#"{"user":"a"}"#);
        let row = |stream| if stream == 7 { odd.clone() } else { usual.clone() };
        let world = stored(&|stream| (row(stream).0, row(stream).1.to_owned()));
        let (found, _) = scan(&world, &Condition::any([condition, label("app", "app-60")]));
        assert!(["app-7\"", "app-60\","].iter().all(|app| found.iter().any(|it| it.contains(app))), "{odd:?}");
    }
}

#[test]
fn a_field_is_found_among_more_than_an_index_lists() {
    let object = |stream: u8| Vec::from_iter((0..20).map(|key| format!(r#""k{stream}x{key}":1"#))).join(",");
    let world = stored(&|stream| (Vec::new(), format!("{{{}}}", object(stream))));
    let view = world.store.db().view();
    assert!(view.window_index(hour(), "default").unwrap().own.marks.len() <= 1_024);
    for name in ["k0x0", "k50x7", "k99x19"] {
        assert!(scan(&world, &field(FieldSource::Json, name)).0.iter().any(|line| line.contains(name)), "{name}");
    }
}

/// Returns an indexed window with two segments of 50 streams. `row` returns the metadata and the line of a stream.
fn stored(row: &dyn Fn(u8) -> (Vec<(String, String)>, String)) -> World {
    let settings = Settings { disk_reserve_bytes: 0, block_bytes: 20_000, index_streams_min: 1, ..Settings::default() };
    let world = World::with(settings);
    for part in 0..2 {
        let rows = |stream: u8| (0..10).map(move |time| -> RowOf { (stream, at(time), row(stream).0, row(stream).1) });
        let chunks = vec![(50 * part..50 * (part + 1)).flat_map(rows).collect()];
        world.append(&segment(part.into()), 0, &[BatchRows { tenant: "default", chunks }]);
        world.store.seal(&segment(part.into()), 0..1).unwrap();
    }
    while world.store.summarize(Duration::ZERO).unwrap() || world.store.index(Duration::ZERO).unwrap() {}
    world.reopen().0
}

/// Returns the rows at the first time, and the number of damaged segments.
fn scan(world: &World, condition: &Condition) -> (Vec<String>, usize) {
    let range = TimeRange { end: Timestamp::from_nanos(at(1)), ..ALWAYS };
    let segments = [segment(0), segment(1)];
    let request = ScanRequest { condition: Some(condition), ..ScanRequest::new("default", range, &segments) };
    let (found, outcome) = world.scan(&request);
    (found.iter().flat_map(texts).collect(), outcome.damaged.len())
}

fn field(source: FieldSource, name: &str) -> Condition {
    let numbers = f64::NEG_INFINITY..=f64::INFINITY;
    Condition::Field(Field { source, name: name.to_owned(), numbers, admits_others: true })
}

fn label(name: &str, value: &str) -> Condition {
    Condition::StreamLabel(name.to_owned(), Some(value.to_owned()))
}

fn codes() -> Condition {
    Condition::Unusual(Spelling::Codes, Box::new(Condition::ALWAYS))
}
