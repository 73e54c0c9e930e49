//! Tests of the quotas of tables, and of concurrent changes.

use logmesh_query::Scope;

use super::*;

#[test]
fn years_of_changes_stay_within_the_quotas_and_the_keys() {
    let (table, csv) = (&mut PolicyTable::default(), |day| format!("day\nd{day}\n{}", "a".repeat(16_000)));
    let large = |day| csv(day) + &format!("\n{}", "a".repeat(16_000)).repeat(199);
    for day in 0..45 {
        apply(table, ["a", "b", "c"][day % 3], "x", save(&large(day)), (day % 3, day)).unwrap();
    }
    let tables = Tables::of(table);
    let bytes =
        |tenant| tables.versions.iter().filter(|it| it.table().0 == tenant).map(|it| it.header.about.bytes).sum();
    let all: [usize; 3] = ["a", "b", "c"].map(bytes);
    assert!(all.iter().sum::<usize>() <= MESH_BYTES_MAX && all.iter().all(|it| *it > 4 << 20), "{all:?}");
    assert!(tables.orphans.is_empty() && tables.versions.iter().all(|it| !it.header.about.incomplete));
    assert!(table.rows().count() <= KEYS_MAX);

    let mut fill = |tenant| {
        (0..).find_map(|at| Some((at, apply(table, tenant, &at.to_string(), save(&large(0)), (0, 50)).err()?)))
    };
    let refusals = [fill("a").unwrap(), fill("b").unwrap()].map(|(at, why)| (at, why.to_string()));
    assert!(refusals[0].0 == 4 && refusals[0].1.contains("a tenant or team has a quota of 8 MiB"), "{refusals:?}");
    assert!(refusals[1].0 == 3 && refusals[1].1.contains("the mesh has a quota of 16 MiB"), "{refusals:?}");
    let replaced = apply(table, "a", "x", save(&large(60)), (0, 60)).unwrap();
    assert!(replaced.notes.concat().contains("cannot be undone"), "{replaced:?}");
    assert_eq!(Tables::of(table).present().count(), 10);
    apply(table, "a", "x", Edit::Remove { forever: false }, (0, 61)).unwrap();
    apply(table, "b", "new", save(&large(0)), (0, 62)).unwrap();
    assert!(Tables::of(table).present().all(|it| it.table() != ("a", None, "x")));
}

#[test]
fn an_undo_survives_that_another_node_forgets_its_source() {
    let left = &mut PolicyTable::default();
    for (day, csv) in ["a\nfirst", "a\nsecond"].into_iter().enumerate() {
        apply(left, "t", "x", save(csv), (0, day)).unwrap();
    }
    let right = &mut left.clone();
    (2..20).for_each(|day| _ = apply(right, "t", "x", save(&format!("a\n{day}")), (1, day)).unwrap());
    assert_eq!(Tables::of(right).versions.len(), VERSIONS_MAX);
    apply(left, "t", "x", Edit::Undo { to: None }, (0, 20)).unwrap();
    left.merge(right.rows().cloned());
    assert_eq!(Tables::of(left).csv(&Scope::new(vec!["t".to_owned()], None), "x", None).unwrap(), "a\nfirst\n");
}

fn save(csv: &str) -> Edit {
    Edit::Save { file: csv.to_owned().into(), shared: None }
}

fn apply(
    table: &mut PolicyTable,
    tenant: &str,
    name: &str,
    edit: Edit,
    (node, time): (usize, usize),
) -> Result<SavedTable, TableError> {
    let request = Request {
        tenant: tenant.into(),
        name: name.into(),
        grant: Grant::admin("").into(),
        author: None,
        version: None,
        edit,
    };
    let (node, now) = (NodeId::from_bytes([node as u8; 32]), Timestamp::from_nanos(time as i64 * 1_000));
    let writer = Writer { node, now, sees_all: true };
    let (saved, rows) = request.plan(table, &Texts::default(), writer)?;
    table.merge(rows);
    Ok(saved)
}
