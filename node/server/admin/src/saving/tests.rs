//! Tests of concurrent changes: on one node, and on both sides of a partition.

use logmesh_access::Grant;
use logmesh_alerts::groups::{self, StoredGroup};
use logmesh_api::dashboards::{Dashboard, Save};
use logmesh_api::versions::Saved;
use logmesh_protocol::time::Timestamp;
use proptest::prelude::{any, prop_assert, prop_assert_eq, proptest};
use serde_json::json;

use super::*;
use crate::dashboards::{Client, DashboardError, Dashboards, Edit};
use crate::versions::{Undo, VersionError};

/// The policies of a node.
#[derive(Clone, Default)]
struct Side {
    table: PolicyTable,
    position: usize,
    nanos: i64,
}

impl Side {
    fn writer(&mut self) -> Writer {
        self.nanos += 1;
        Writer { position: self.position, members: 2, now: Timestamp::from_nanos(self.nanos) }
    }

    /// Returns another node whose clock is ahead.
    fn fork(&self) -> Self {
        Self { position: 1, nanos: self.nanos + 1000, ..self.clone() }
    }

    fn heal(&mut self, other: &Self) {
        self.table.merge(other.table.rows().cloned());
        while let rows @ [_, ..] = &settled(&self.table.clone(), self.writer())[..] {
            self.table.merge(rows.to_vec());
        }
    }

    fn edit(&mut self, user: &str, edit: &Edit) -> Result<Saved, DashboardError> {
        let writer = self.writer();
        let (saved, rows) = Dashboards::of(&self.table, &client(user)).edit(edit, writer)?;
        self.table.merge(rows);
        Ok(saved)
    }

    fn save(&mut self, user: &str, panels: &str, version: Option<&Saved>) -> Result<Saved, DashboardError> {
        let save = Save { dashboard: board(panels), version: version.map(|it| it.version.clone()), ..Save::default() };
        self.edit(user, &Edit::Save(save.into()))
    }

    fn undo(&mut self, user: &str, to: Option<&String>) -> Result<String, DashboardError> {
        let undo = Edit::Undo { id: self.present().id, version: None, undo: Undo { of: None, to: to.cloned() } };
        self.edit(user, &undo).map(|saved| panels_of(&saved))
    }

    fn present(&self) -> Saved {
        dashboards::all(&self.table).remove(0)
    }

    fn save_rules(&mut self, rules: &str) {
        let rule = |word: &str| json!({ "alert": word[..1], "expr": format!("vector({})", &word[1..]) });
        let spec = json!({ "name": "g", "rules": Vec::from_iter(rules.split(' ').map(rule)) });
        let group = StoredGroup::new("t".into(), "n".into(), serde_json::from_value(spec).unwrap(), None);
        let writer = self.writer();
        let rows = group.rows(&self.table, writer, false).unwrap();
        let versions = present::record(&self.table, &rows, None, writer);
        self.table.merge([rows, versions].concat());
    }

    fn rules(&self) -> (String, usize) {
        let rules = groups::all(&self.table).remove(0).spec.rules;
        let words = rules.iter().map(|rule| format!("{}{}", rule.name(), &rule.expr[7..8]));
        (Vec::from_iter(words).join(" "), present::list(&self.table, &client(""), None, None)[0].lost.len())
    }
}

fn client(user: &str) -> Client {
    Client { tenants: vec!["t".to_owned()], grant: Grant::admin(""), author: Some(user.to_owned()) }
}

/// Each word is a panel: its title, its search, and optionally its height.
fn board(panels: &str) -> Dashboard {
    let panel = |word: &str| json!({ "title": word[..1], "words": word[1..2], "h": word[2..].parse::<u32>().ok() });
    let board = json!({ "name": "a", "panels": Vec::from_iter(panels.split_whitespace().map(panel)) });
    serde_json::from_value::<Dashboard>(board).unwrap().checked().unwrap()
}

fn panels_of(saved: &Saved) -> String {
    let height = |h: Option<u32>| h.filter(|h| *h < 8).map(|h| h.to_string()).unwrap_or_default();
    let panels = saved.dashboard.iter().flat_map(|it| &it.panels);
    let mut words = Vec::from_iter(panels.map(|it| format!("{}{}{}", it.title, it.words, height(it.h))));
    words.sort();
    words.join(" ")
}

#[test]
fn a_fork_keeps_changes_of_different_parts_and_names_the_side_that_it_loses() {
    for (earlier, later, merged, restored) in [
        ("a1 b1 c1", "a1 b1 d1", "a1 b1 c1 d1", None),
        ("a2 b1", "a1 b2", "a2 b2", None),
        ("b1", "a1 b2", "b2", None),
        ("a15 b1", "a2 b1", "a25 b1", None),
        ("a1 b1 c1", "a2 b1 c1", "a2 b1 c1", None),
        ("a2 b1 c1", "a3 b1", "a3 b1 c1", Some("a2 b1 c1 z9")),
        ("a2 b1", "b1", "b1", Some("a2 b1 z9")),
        ("b1", "a2 b1", "a2 b1", Some("b1 z9")),
        ("a15 b1", "a16 b1", "a16 b1", Some("a15 b1 z9")),
    ] {
        let mut one = Side::default();
        one.save("ann", "a1 b1", None).unwrap();
        let mut other = one.fork();
        let side = one.save("ann", earlier, None).unwrap();
        other.save("bob", later, None).unwrap();
        one.heal(&other);
        let lost = Vec::from_iter(restored.map(|_| side.version.clone()));
        assert_eq!((&*panels_of(&one.present()), &one.present().lost), (merged, &lost), "{earlier}, {later}");
        assert_eq!(
            one.save("bob", &format!("{merged} z9"), None).unwrap().lost,
            lost,
            "only a restore ends the notice"
        );
        assert_eq!(one.undo("ann", Some(&side.version)).unwrap(), restored.unwrap_or(earlier), "{earlier}, {later}");
        assert!(one.present().lost.is_empty());
    }
}

#[test]
fn a_lost_version_outlasts_a_long_history_of_the_other_side() {
    let mut one = Side::default();
    one.save("ann", "a1", None).unwrap();
    let mut other = one.fork();
    let side = one.save("ann", "a1 b1", None).unwrap();
    (0..30).for_each(|at| drop(other.save("bob", &format!("a{}", at % 7 + 2), None)));
    one.heal(&other);
    (0..30).for_each(|at| drop(one.save("bob", &format!("c{}", at % 7), None)));
    assert_eq!(one.undo("ann", one.present().lost.first()), Ok(panels_of(&side)));
}

#[test]
fn equal_sides_are_no_fork_after_a_further_change() {
    let mut one = Side::default();
    one.save("ann", "a1", None).unwrap();
    let mut other = one.fork();
    [&mut one, &mut other].into_iter().for_each(|side| drop(side.save("ann", "a2", None).unwrap()));
    one.heal(&other);
    let last = one.save("ann", "a3", None).unwrap();
    one.heal(&other);
    assert_eq!(one.present().version, last.version);
}

#[test]
fn a_stale_change_and_an_undo_keep_the_changes_of_others() {
    let mut node = Side::default();
    let first = node.save("ann", "a1 b1", None).unwrap();
    node.save("ann", "b1", Some(&first)).unwrap();
    for _ in 0..2 {
        assert_eq!(panels_of(&node.save("bob", "a1 b2 c7", Some(&first)).unwrap()), "b2 c7");
    }
    assert!(matches!(node.save("cy", "a1 b3", Some(&first)), Err(DashboardError::Changed(_))));
    assert_eq!(node.undo("cy", None), Err(VersionError::NoOwnChange.into()));
    assert_eq!(node.undo("ann", None).unwrap(), "a1 b2 c7");
    node.save("ann", "a1 b3 c7", None).unwrap();
    assert_eq!(node.undo("bob", None), Err(VersionError::Overtaken.into()));
    assert_eq!(["ann", "bob"].map(|user| node.undo(user, None).unwrap()), ["a1 b2 c7", "a1 b1"]);
}

#[test]
fn sharing_never_takes_in_a_panel_that_its_admin_has_not_seen() {
    let mut one = Side::default();
    one.save("ann", "a1", None).unwrap();
    let mut other = one.fork();
    one.save("ann", "a1 s1", None).unwrap();
    let shared = Save { dashboard: Dashboard { shared: true, ..board("a1") }, ..Save::default() };
    other.edit("bob", &Edit::Save(shared.into())).unwrap();
    one.heal(&other);
    assert_eq!((&*panels_of(&one.present()), one.present().lost.len()), ("a1", 1));
}

#[test]
fn the_rules_of_a_group_are_merged_like_panels() {
    for (earlier, later, merged) in [("a2 b1", "a1 b2", ("a2 b2", 0)), ("a2 b1 c1", "a3 b1", ("a3 b1 c1", 1))] {
        let mut one = Side::default();
        one.save_rules("a1 b1");
        let mut other = one.fork();
        one.save_rules(earlier);
        other.save_rules(later);
        one.heal(&other);
        assert_eq!(one.rules(), (merged.0.to_owned(), merged.1));
    }
}

proptest! {
    /// Each side keeps, changes or removes each panel, and can add one.
    #[test]
    fn no_change_vanishes_unnoticed(choices in any::<[[u8; 5]; 2]>()) {
        let words = |side: usize| {
            let word = |(title, choice): (char, u8)| (choice % 4 < 3).then(|| format!("{title}{}", choice % 4));
            Vec::from_iter(["abcdx", "abcdy"][side].chars().zip(choices[side]).filter_map(word))
        };
        let (mut one, base) = (Side::default(), "a0 b0 c0 d0");
        one.save("ann", base, None).unwrap();
        let mut other = one.fork();
        one.save("ann", &words(0).join(" "), None).unwrap();
        other.save("bob", &words(1).join(" "), None).unwrap();
        let mut mirrored = other.clone();
        mirrored.heal(&one);
        one.heal(&other);
        let (present, merged) = (one.present(), panels_of(&one.present()));
        prop_assert_eq!(&merged, &panels_of(&mirrored.present()));
        for side in usize::from(!present.lost.is_empty())..2 {
            prop_assert!(words(side).iter().all(|word| base.contains(word) || merged.contains(word)), "{merged}");
            prop_assert!(base.split(' ').all(|word| words(side).join(" ").contains(word) || !merged.contains(word)), "{merged}");
        }
    }
}
