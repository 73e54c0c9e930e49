//! Tables for lookups: their way to all nodes, their history, their readers, and their erasure.

use std::fs;
use std::net::UdpSocket;

use logmesh_api::transfer::SNAPSHOT_PATH;
use logmesh_runtime::snapshot::Snapshot;
use logmesh_store::damage::search;
use serde_json::{Value, json};
use tempfile::NamedTempFile;

use crate::access::tokens::create;
use crate::harness::{Client, LONG_TIMEOUT, Mesh, Namespaces, NodePlan, Weight, eventually, skip};
use crate::storage::erasure::{delete, is_erased, wait_status};
use crate::storage::shared_state::plant;

#[test]
fn a_table_serves_questions_on_all_nodes_and_survives_restarts_and_a_restore() {
    let _turn = Weight::Heavy.turn();
    let mut mesh = Mesh::start(3, &[]);
    let [one, two, three] = [0, 1, 2].map(|at| mesh.client(at));
    push(&one, "unit=shop client=10.1.2.3\nunit=shop client=192.0.2.1\nunit=jobs client=10.0.0.9");
    push(&three, "unit=other client=2001:db8::1");
    let excel = "\u{feff}service;team;\r\nshop ;Kasse;\r\njobs;=Büro;\r\n;;\r\n".encode_utf16();
    let said = save(&one, "owners", Vec::from_iter(excel.flat_map(u16::to_le_bytes))).unwrap();
    assert_eq!(said, "the table owners has 2 rows, with the columns service, team\n");
    save(&one, "blocklist", "network\n10.1.0.0/16\n2001:db8::/32\n").unwrap();
    let expected = json!([["=Büro", 1], ["Kasse", 2]]);
    wait_rows(&two, TEAMS, &expected);
    wait_rows(&two, "client:in(lookup blocklist) | stats count()", &json!([[2]]));
    assert!(ask(&two, "* | lookup ownrs by service").unwrap_err().contains("did you mean owners?"));

    let shown = two.output_of("table show owners").unwrap();
    assert_eq!(shown, "service,team\nshop,Kasse\njobs,'=Büro\n");
    save(&two, "owners", &shown).unwrap();
    assert_eq!(two.run("table history owners").lines().count(), 2, "equal cells are no new version");
    let backup = mesh.directory().join("backup").display().to_string();
    one.run(&["backup", "--to", &backup]);

    mesh.nodes[2].kill9();
    assert!(save(&two, "owners", b"service,team\nshop,K\xfcche").unwrap_err().contains("--encoding"));
    save(&two, "owners --encoding windows-1252", b"service,team\nshop,K\xfcche").unwrap();
    wait_rows(&two, TEAMS, &json!([["Küche", 2]]));
    mesh.nodes[1].kill9();
    [2, 1].into_iter().for_each(|at| mesh.nodes[at].restart());
    wait_rows(&three, TEAMS, &json!([["Küche", 2]]));
    three.run("table remove owners");
    assert!(ask(&three, TEAMS).unwrap_err().contains("there is no table owners"));
    for expected in [json!([["Küche", 2]]), expected.clone()] {
        three.run("table undo owners");
        wait_rows(&one, TEAMS, &expected);
    }
    assert!(three.try_run("table undo owners").unwrap_err().contains("no version to go back to"));
    three.run("table remove owners --forever");
    assert!(three.run("table history owners").starts_with("no tables"));

    let new = Mesh::start(1, &[]);
    new.client(0).run(&["restore", "--from", &backup, "--yes"]);
    three.run(&["restore", "--from", &backup, "--rewind", "--yes"]);
    [new.client(0), two].iter().for_each(|client| wait_rows(client, TEAMS, &expected));
}

#[test]
fn a_large_table_reaches_a_node_that_was_away_and_a_full_quota_leaves_space_for_tokens() {
    let _turn = Weight::Heavy.turn();
    let mut mesh = Mesh::start(3, &[]);
    let (one, three, csv) = (mesh.client(0), mesh.client(2), customers(0));
    push(&one, "user=customer99999@example.com");
    mesh.nodes[2].terminate();
    assert!(save(&one, "customers", &csv).unwrap().contains("100000 rows"));
    mesh.nodes[2].restart();
    // While the pieces arrive, the node has no answer, and never one from a part of the table.
    let shown = eventually(LONG_TIMEOUT, "the table has arrived", || three.output_of("table show customers").ok());
    assert!(shown == csv);
    wait_rows(&three, "* | lookup customers by user | table plan", &json!([["plan4"]]));
    let refusal = (1..4).find_map(|at| save(&one, &format!("more{at}"), customers(at)).err()).unwrap();
    assert!(refusal.contains("a tenant or team has a quota of 8 MiB"), "{refusal}");
    save(&one, "customers --tenant other", &csv).unwrap();
    one.run("token create --right read");
}

#[test]
fn both_sides_of_a_partition_change_tables_and_agree_afterwards() {
    let _turn = Weight::Alone.turn();
    let namespaces = match Namespaces::make(3) {
        Ok(namespaces) => namespaces,
        Err(why) => return skip(&why),
    };
    let mesh = Mesh::start_in_namespaces(&namespaces, &[]);
    let csv = |side: &str| String::from_iter((0..20_000).map(|at| format!("key{at},{side}{at}\n")));
    namespaces.cut(1);
    for (at, side) in [(0, "left"), (1, "right")] {
        ["both", side].into_iter().for_each(|name| _ = save(&mesh.client(at), name, csv(side)).unwrap());
    }
    assert!(mesh.client(0).try_run("table show right").is_err());
    namespaces.heal();
    for at in 0..3 {
        let has = |(name, side)| mesh.client(at).output_of(&["table", "show", name]) == Ok(csv(side));
        let all = [("left", "left"), ("right", "right"), ("both", "right")];
        eventually(LONG_TIMEOUT, "the later version wins", || all.into_iter().all(has).then_some(()));
    }
    eventually(LONG_TIMEOUT, "the other is named", || {
        mesh.client(0).run("table list").contains("both was changed").then_some(())
    });
    let first = mesh.client(0).json("/logmesh/v1/tables?history=true")[1]["version"].take();
    mesh.client(0).run(&["table", "undo", "both", "--to", first.as_str().unwrap()]);
    assert!(mesh.client(0).output_of("table show both") == Ok(csv("left")));
    assert!(!mesh.client(0).run("table list").contains("was changed"));
}

#[test]
fn a_save_of_the_known_cells_wins_against_an_unknown_earlier_change() {
    let _turn = Weight::Heavy.turn();
    let mut mesh = Mesh::start(2, &[]);
    mesh.wait_risen();
    let [one, two] = [0, 1].map(|at| mesh.client(at));
    let save_soon = |client: &Client, name, csv| eventually(LONG_TIMEOUT, "the save", || save(client, name, csv).ok());
    let wait_shown = |client: &Client, name, csv: &str| {
        eventually(LONG_TIMEOUT, csv, || client.output_of(&["table", "show", name]).ok().filter(|it| it == csv))
    };
    save_soon(&one, "owners", "a\nold\n");
    wait_shown(&two, "owners", "a\nold\n");
    mesh.nodes[0].terminate();
    ["owners", "mark"].into_iter().for_each(|name| _ = save_soon(&two, name, "a\nnew\n"));
    mesh.nodes[1].terminate();
    mesh.nodes[0].restart();
    save_soon(&one, "owners", "a\nold\n");
    mesh.nodes[1].restart();
    wait_shown(&one, "mark", "a\nnew\n");
    eventually(LONG_TIMEOUT, "both changes", || one.run("table history owners").lines().nth(2).map(drop));
    [one, two].iter().for_each(|client| _ = wait_shown(client, "owners", "a\nold\n"));
}

#[test]
fn a_restore_from_another_mesh_overwrites_no_piece() {
    let _turn = Weight::Light.turn();
    let meshes = [(); 2].map(|()| Mesh::start(1, &[]));
    for at in 0..200 {
        let reply = meshes[at % 2].client(0).post(&format!("/logmesh/v1/table?name=t{at}"), &[], b"a\nb").unwrap();
        assert_eq!(reply.status, 200);
    }
    let backup = meshes[0].directory().join("backup").display().to_string();
    meshes[0].client(0).run(&["backup", "--to", &backup]);
    meshes[1].client(0).run(&["restore", "--from", &backup, "--yes"]);
    let list = meshes[1].client(0).run("table list");
    assert_eq!(list.lines().skip(1).filter(|row| !row.contains("incomplete")).count(), 200);
}

#[test]
fn a_title_above_a_single_column_is_no_header() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    for (title, table) in [
        ("Blocked, since March\n", "network\n10.0.0.0/8\n192.0.2.1\n"),
        ("Our best customers\n\n", "name\nann\nbob\n"),
        ("Blocked users\n", "user\nann\n"),
        ("", "User name\nann\nbob\n"),
        ("", "host\nlocalhost\n10.0.0.1\n"),
    ] {
        save(&mesh.client(0), "list", [title, table].concat()).unwrap();
        assert_eq!(mesh.client(0).output_of("table show list").unwrap(), table);
    }
}

#[test]
fn an_erased_text_leaves_all_versions_and_disks_and_cannot_come_back() {
    let _turn = Weight::Heavy.turn();
    let mut mesh = Mesh::start(3, &[]);
    let (one, three) = (mesh.client(0), mesh.client(2));
    push(&one, "unit=shop");
    let csv = |team: &str| format!("service,team\nshop,{team} of {SECRET}\njobs,{}\n", SECRET.to_uppercase());
    ["Old", "New"].into_iter().for_each(|team| _ = save(&one, "owners", csv(team)).unwrap());
    wait_rows(&three, TEAMS, &json!([[format!("New of {SECRET}"), 1]]));
    let state = Snapshot::decode(&three.get(SNAPSHOT_PATH).unwrap().body).unwrap();
    let pieces = Vec::from_iter(state.policies.with_prefix("table/").filter(|(_, value)| !value.starts_with('{')));
    let has_pieces = |mesh: &Mesh| pieces.iter().any(|(_, piece)| !search(mesh.directory(), piece).is_empty());
    let backups = tempfile::tempdir().unwrap();
    let backup = backups.path().join("backup").display().to_string();
    one.run(&["backup", "--to", &backup]);
    mesh.nodes[1].terminate();
    assert!(pieces.len() == 2 && has_pieces(&mesh));

    delete(&mesh.nodes[0], "--text - --now --yes", SECRET).unwrap();
    mesh.nodes[1].restart();
    assert!(!wait_status(&mesh.nodes[0], is_erased).contains("a table"));
    assert!(!has_pieces(&mesh));
    assert_eq!(ask(&three, TEAMS), Ok(json!([["New of ******", 1]])));
    mesh.client(1).run("table undo owners");
    assert_eq!(
        mesh.client(1).output_of("table show owners").unwrap(),
        "service,team\nshop,Old of ******\njobs,******\n"
    );
    assert!(save(&one, "again", csv("Old")).unwrap_err().contains("row 1 below the header has a text that was erased"));
    one.run(&["restore", "--from", &backup, "--rewind", "--yes"]);
    wait_rows(&three, TEAMS, &json!([["New of ******", 1]]));
    let files = mesh.directory().join("files").display().to_string();
    one.run(&["apply", &files, "--export"]);
}

#[test]
fn a_team_uses_its_own_tables_and_the_present_version_of_shared_ones() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[("LOGMESH_HTTP_AUTH", "tokens")]);
    let tokens = ["default", "default --selector {app=`a`}", "default --selector {app=`b`}", "bank"];
    let tokens = tokens.map(|flags| create(&mesh.nodes[0], &format!("--right read,save --tenant {flags}")));
    let (admin, [anna, team, rival, bank]) =
        (mesh.client(0), tokens.each_ref().map(|it| mesh.client(0).with_token(it)));
    let owners = |name: &str| format!("service,team\nshop,{name}\n");
    let seen = |client: &Client| ask(client, TEAMS).map(|rows| rows[0][0].clone());
    push(&admin, "unit=shop");
    save(&anna, "owners", owners("secret")).unwrap();
    for client in [&team, &bank] {
        assert!(seen(client).unwrap_err().contains("there is no table owners; save it"));
        assert!(["show", "remove", "undo"].iter().all(|verb| client.try_run(&["table", verb, "owners"]).is_err()));
    }
    for (client, flags) in [(&anna, "owners --shared"), (&rival, "owners --team {app=`a`}")] {
        assert!(save(client, flags, owners("x")).unwrap_err().contains("only an admin"));
    }
    assert!(save(&admin.with_token(&mesh.token("read")), "owners", owners("x")).unwrap_err().contains("save"));

    let old = admin.json("/logmesh/v1/tables")[0]["version"].take();
    save(&admin, "owners --shared", owners("first")).unwrap();
    save(&admin, "owners", owners("all")).unwrap();
    assert_eq!(seen(&team), Ok(json!("all")));
    assert!(team.try_run(&["table", "show", "owners", "--at", old.as_str().unwrap()]).is_err());
    assert!(team.run("table history").starts_with("no tables"));
    assert!(
        anna.try_run(&format!("table undo owners --to {}", old.as_str().unwrap()))
            .unwrap_err()
            .contains("only an admin")
    );
    save(&team, "owners", owners("own")).unwrap();
    assert_eq!([&anna, &team].map(seen), [Ok(json!("all")), Ok(json!("own"))]);
    assert_eq!([&anna, &rival].map(|it| it.run("table list").lines().count() - 1), [2, 1]);

    admin.run("table remove owners");
    assert_eq!(seen(&anna), Ok(json!("own")));
    save(&admin, "owners --team {app=`b`}", owners("theirs")).unwrap();
    assert_eq!(rival.output_of("table show owners"), Ok(owners("theirs")));
    assert!(seen(&anna).unwrap_err().contains("several tenants or teams have a table owners"));
}

#[test]
fn files_create_change_export_and_prune_tables() {
    let _turn = Weight::Light.turn();
    let [mesh, new] = [(); 2].map(|()| Mesh::start(1, &[]));
    let (client, files, exported) = (mesh.client(0), mesh.directory().join("files"), mesh.directory().join("exported"));
    let apply =
        |code, flags: &str| client.run_expecting(code, &format!("apply {} --owner ops {flags}", files.display()));
    let write = |name: &str, text: &str| fs::write(files.join(name), text).unwrap();
    let first = "tables:\n- {name: owners, file: owners.csv, shared: true}\n";
    fs::create_dir(&files).unwrap();
    write("tables.yaml", &format!("{first}- {{name: owners, tenant: shop, team: '{{a=`b`}}', file: owners.csv}}"));
    assert!(apply(1, "--check").contains("tables.yaml:2:3: cannot read owners.csv"));
    write("owners.csv", "service;team\r\nshop;-\r\n");
    assert!(apply(5, "--check").contains("create table owners of tenant default"));
    apply(0, "--yes");
    write("owners.csv", "service,team\nshop,-\n");
    assert!(apply(0, "--check").contains("the mesh equals the files, which have 2 objects"));
    save(&client, "owners", "service\nshop").unwrap();
    assert!(apply(5, "--check").contains("change table owners of tenant default (cells)"));
    apply(0, "--yes");

    client.run(&format!("apply {} --export", exported.display()));
    new.client(0).run(&format!("apply {}", exported.display()));
    new.client(0).run(&format!("apply {} --check", files.display()));
    assert_eq!(new.client(0).output_of("table show owners --tenant shop").unwrap(), "service,team\nshop,'-\n");
    write("tables.yaml", first);
    assert!(apply(0, "--prune").contains("remove table owners for {a=\"b\"} of tenant shop"));
    assert!(client.run("table list --tenant shop").starts_with("no tables"));
}

#[test]
fn saving_again_repairs_a_table_without_a_piece_and_removes_pieces_without_a_table() {
    let _turn = Weight::Light.turn();
    let mut mesh = Mesh::start(1, &[]);
    let about = json!({ "name": "owners", "tenant": "default", "version": "a", "columns": 2 });
    plant(&mut mesh.nodes[0], "table/1", &json!({ "about": about, "pieces": 1 }).to_string());
    plant(&mut mesh.nodes[0], "table/2", "b 0 abandoned");
    let client = mesh.client(0);
    let has_orphan = || client.get(SNAPSHOT_PATH).unwrap().text().contains("abandoned");
    assert!(has_orphan() && client.run("table list").contains("(incomplete)"));
    assert!(ask(&client, TEAMS).unwrap_err().contains("lacks a piece of the table owners"));
    save(&client, "owners", "service,team\nshop,a").unwrap();
    assert!(!has_orphan() && ask(&client, TEAMS).is_ok());
}

#[test]
fn a_node_at_the_previous_level_neither_saves_nor_restores_tables() {
    let _turn = Weight::Light.turn();
    let (mesh, silent) = (Mesh::start(1, &[]), UdpSocket::bind("127.0.0.1:0").unwrap());
    let backup = mesh.directory().join("backup").display().to_string();
    save(&mesh.client(0), "owners", "service").unwrap();
    mesh.client(0).run(&["backup", "--to", &backup]);
    // Its seed could run the previous release.
    let node = NodePlan { seeds: vec![silent.local_addr().unwrap().to_string()], ..mesh.plan("new") }.start();
    let is_off = |said: Result<String, String>| said.unwrap_err().contains("until the level of the mesh rises");
    eventually(LONG_TIMEOUT, "the refusal", || is_off(save(&node.client(), "owners", "service")).then_some(()));
    assert!(is_off(node.client().try_run(&["restore", "--from", &backup, "--yes"])));
}

fn save(client: &Client, words: &str, content: impl AsRef<[u8]>) -> Result<String, String> {
    let file = NamedTempFile::new().unwrap();
    fs::write(&file, content).unwrap();
    client.try_run(&format!("table save {words} {}", file.path().display()))
}

fn push(client: &Client, lines: &str) {
    assert_eq!(client.post("/logmesh/v1/lines?app=a", &[], lines.as_bytes()).unwrap().status, 204);
}

fn ask(client: &Client, question: &str) -> Result<Value, String> {
    let reply = client.get_with("/logmesh/v1/question", &[("question", question), ("since", "1h")]).unwrap();
    if reply.status == 200 { Ok(reply.json()["rows"].take()) } else { Err(reply.text()) }
}

fn wait_rows(client: &Client, question: &str, expected: &Value) {
    let has_rows = || ask(client, question).inspect_err(|why| eprintln!("{why}")).ok().filter(|rows| rows == expected);
    eventually(LONG_TIMEOUT, &format!("{question} gives {expected}"), has_rows);
}

/// Returns 100,000 rows of about 100 bytes, each with a random id of 128 bits.
fn customers(seed: u128) -> String {
    let row = |at: u128| {
        let id = ((seed << 32) + at + 1).wrapping_mul(0x2360_ed05_1fc6_5da4_4385_df64_9fcc_f645).wrapping_pow(3);
        format!("customer{at}@example.com,{id:032x},Company {} Ltd,plan{},region-{}\n", id % 9_973, at % 5, id % 12)
    };
    String::from_iter(["user,id,company,plan,region\n".to_owned()].into_iter().chain((0..100_000).map(row)))
}

const TEAMS: &str = "* | lookup owners by unit | where team:* | stats count() by team";
const SECRET: &str = "hunter2-Zq7xK";
