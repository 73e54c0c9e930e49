//! `logmesh apply`: files and meshes become equal, and nothing is lost by mistake.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use serde_json::json;

use crate::harness::{Client, LONG_TIMEOUT, Mesh, Weight, binary, eventually};
use crate::storage::erasure::{delete, is_erased, wait_status};

#[test]
fn a_new_mesh_equals_the_exported_one_despite_kills() {
    let _turn = Weight::Heavy.turn();
    let (old, mut new) = (Mesh::start(1, &[("LOGMESH_HTTP_AUTH", "tokens")]), Mesh::start(1, &[]));
    let (client, hook) = (old.client(0), old.client(0).url("/live?hunter2"));
    COMMANDS.lines().for_each(|command| _ = client.run(&command.replace("URL", &hook)));
    let history = client.run("history");
    assert!(history.contains("36h") && history.contains("20000B"), "members of 0.3.0 read only these forms: {history}");
    let token = client.output_of("token create --right read,save,alert --selector {team=`cart`}").unwrap();
    let team = client.with_token(token.trim());
    for (client, (path, body)) in [&client, &team].into_iter().flat_map(|client| SAVED.map(|saved| (client, saved))) {
        assert_eq!(client.post(path, &[], body.as_bytes()).unwrap().status, 200, "{path}");
    }
    team.run("alerts add Own timeout --above 1");
    let limits = String::from_iter((0..40).map(|at| format!("- {{name: burst, value: 5000ms, tenant: t{at}}}\n")));
    let first = write(&old, "first", &[("teams.yml", TEAM_RULES), ("limits.yaml", &format!("limits:\n{limits}"))]);
    apply(&client, &first, "--owner first", 0, &["create group cart in teams of tenant shop"]);

    eventually(LONG_TIMEOUT, "the audit trail has the object and its query", || {
        let trail = client.run("query {service_name=~`.+`}|=`objects/batch` --tenant logmesh:audit");
        (trail.contains("group cart in teams") && trail.contains("timeout")).then_some(())
    });

    let files = old.directory().join("files");
    apply(&client, &files, "--export", 0, &["RECEIVER_HOOK_HEADERS, RECEIVER_HOOK_URL, RULE_SECRET_PIN_REGEX"]);
    let (exported, before) = (contents(&files), listings(&client));
    assert!(
        exported["alerts-shop-teams.yaml"].contains("search: 'timeout'") && !exported["rules.yaml"].contains("filter")
    );
    assert!(exported.values().all(|text| !text.contains("hunter2")));
    assert!(exported["receivers.yaml"].contains("repeat: 90m"));
    apply(&client, &files, "--check", 0, &["the mesh equals", "the owner first keeps 41 objects"]);
    assert!(!apply(&client, &files, "", 0, &["adopt"]).contains("change ") && listings(&client) == before);
    assert_eq!(team.json("/logmesh/v1/objects/owners").as_array().unwrap().len(), 4);
    assert_eq!(team.post("/logmesh/v1/view", &[], b"name=a&parameters=a&team={a=`b`}").unwrap().status, 403);

    let other = new.client(0);
    apply(&other, &files, "--yes", 1, &["receivers.yaml:2:5", "RECEIVER_HOOK_URL is not set"]);
    let run = |client: &Client| {
        let mut command = Command::new(binary());
        command.arg("apply").arg(&files).args(["--yes", "--node", &client.url("")]).env_clear();
        command.env("RECEIVER_HOOK_URL", &hook).env("RECEIVER_HOOK_HEADERS", "A:hunter2");
        command.env("RULE_SECRET_PIN_REGEX", "hunter2").stdout(Stdio::piped()).spawn().unwrap()
    };
    for (route, kills_node) in [("rules", false), ("limits?tenant=t0", true)] {
        let read = || other.json(&format!("/logmesh/v1/{route}"));
        let (before, mut child) = (read(), run(&other));
        while read() == before && child.try_wait().unwrap().is_none() {}
        if kills_node {
            new.nodes[0].kill9()
        } else {
            child.kill().unwrap()
        }
        assert!(!String::from_utf8(child.wait_with_output().unwrap().stdout).unwrap().contains("hunter2"));
    }
    new.nodes[0].restart();
    assert!(run(&other).wait_with_output().unwrap().status.success());
    let (other, again) = (new.client(0), new.directory().join("again"));
    apply(&other, &again, "--export --owner files", 0, &[]);
    assert_eq!((contents(&again), listings(&other)), (exported, before));
}

#[test]
fn mistakes_and_losses_change_nothing() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    let client = mesh.client(0);
    let with = |text: &str| {
        write(
            &mesh,
            "files",
            &[("good.yaml", "views: [{name: a, parameters: 'https://a/?words=$HOME'}]"), ("a.yaml", text)],
        )
    };
    let many =
        json!({ "views": Vec::from_iter((0..200).map(|at| json!({ "name": at, "parameters": "a" }))) }).to_string();
    for (text, expected) in REFUSED.iter().copied().chain([(many.as_str(), "maximum of 200 views")]) {
        apply(&client, &with(text), "--owner a --prune", 1, &[expected, "nothing was changed"]);
    }
    let object = |kind: &str, tenant: &str, scope: &str| json!({ "key": { "kind": kind, "tenant": tenant, "scope": scope, "name": "a" } });
    for (kind, tenant, scope) in [
        ("rule", "a", ""),
        ("view", "logmesh:audit", ""),
        ("dashboard", "a", "{"),
        ("field", "a", "{}"),
        ("group", "a", ".."),
    ] {
        let body = json!({ "objects": [object("view", "default", ""), object(kind, tenant, scope)] }).to_string();
        assert_eq!(client.post("/logmesh/v1/objects/batch", &[], body.as_bytes()).unwrap().status, 400, "{body}");
    }
    assert_eq!(client.json("/logmesh/v1/views"), json!([]));
    apply(&client, &with("retention: [{name: a, keep: 5y}]\nassignments: [{tenant: a, class: a}]"), "", 0, &[]);
    assert_eq!(client.json("/logmesh/v1/views")[0]["parameters"], "words=%24HOME");
    apply(&client, &with("retention: [{name: a, keep: 2d}]"), "--yes", 0, &["--prune removes it", "differs"]);
    assert!(client.run("retention list").contains("a changes to keep 2d"));

    let redacting = |regex: &str| with(&format!("rules: [{{name: a, action: redact, regex: {regex}}}]"));
    apply(&client, &redacting("old"), "--owner files --prune --yes", 0, &["class a; it stays", "equals"]);
    apply(&client, &with("rules: []"), "--owner files --prune", 1, &["redaction ends", "--yes"]);
    apply(&client, &redacting("new"), "--check", 5, &["change rule a (regex)"]);
    apply(&client, &redacting("new"), "--yes", 0, &[]);
    client.post("/logmesh/v1/lines?app=a", &[], b"old new leaked7xq2").unwrap();
    assert!(client.run("query old").contains("old [redacted]"));
    client.run("undo --yes");
    apply(&client, &redacting("old"), "--check", 0, &[]);

    let files =
        with("receivers: [{name: a, kind: webhook, url: {file: url}}]\nviews: [{name: b, parameters: a=leaked7xq2}]");
    for (path, expected) in [("/live?hunter2", "create receiver a"), ("/live?hunter22", "change receiver a (url)")] {
        fs::write(files.join("url"), client.url(path) + "\n").unwrap();
        apply(&client, &files, "", 0, &[expected]);
    }
    delete(&mesh.nodes[0], "--text - --now --yes", "leaked7xq2").unwrap();
    wait_status(&mesh.nodes[0], is_erased);
    apply(&client, &files, "", 1, &["a.yaml:2:9: view b of tenant default: it has a text that was erased"]);
}

#[test]
fn copies_of_saved_fields_follow_the_files_after_an_interruption() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    let (client, flags) = (mesh.client(0), "--owner a --prune --yes");
    let with = |fields: &str| {
        let lists =
            format!("fields: [{fields}]\nrules: [{{name: a, tenant: default, action: drop, words: 'user:bob'}}]");
        write(&mesh, "files", &[("a.yaml", &lists), ("b.yaml", ALERTS_WITH_FIELD)])
    };
    let field = |word: &str| format!("{{name: user, selector: '{{app=~`a|b`}}', expression: '{word}.(?P<user>.+)'}}");
    let copies = |word: &str| {
        let all = client.run("alerts list --yaml") + &client.json("/logmesh/v1/rules").to_string();
        all.matches(&format!("{word}.(?P<")).count()
    };
    for word in ["for", "by"] {
        apply(&client, &with(&field(word)), flags, 0, &["equals"]);
        assert_eq!(copies(word), 3);
    }
    // A run has ended after its first change.
    client.run("field save user {app=~`a|b`} from.(?P<user>.+)");
    apply(&client, &with(&field("from")), "--owner a --check", 5, &["(saved fields)", "in 3 objects"]);
    apply(&client, &mesh.directory().join("exported"), "--export", 0, &["applying the file renews"]);
    for (fields, count) in [(field("from"), 3), (String::new(), 0), (field("from"), 3)] {
        apply(&client, &with(&fields), flags, 0, &["equals"]);
        assert_eq!((copies("by"), copies("from")), (0, count));
    }
}

#[test]
fn keep_and_archive_of_the_default_class_change_in_one_run() {
    let _turn = Weight::Light.turn();
    let archive = tempfile::tempdir().unwrap();
    let [mesh, other] =
        [(); 2].map(|()| Mesh::start(1, &[("LOGMESH_ARCHIVE_LOCATION", archive.path().to_str().unwrap())]));
    let client = mesh.client(0);
    let with = |terms: &str| write(&mesh, "files", &[("a.yaml", &format!("retention: [{{name: default, {terms}}}]"))]);
    apply(&client, &with("keep: 2d, archive: 5d"), "", 1, &["+ archive: 5d", "--yes"]);
    apply(&client, &with("keep: 2d, archive: 5d"), "--yes", 0, &["equals"]);
    assert_eq!(client.json("/logmesh/v1/retention")["classes"][0]["pending"]["archive"], "5d");
    apply(&client, &with("keep: 9d, archive: 8d"), "--yes", 1, &["shorter than keep", "nothing was changed"]);

    client.run("set mesh.retention 400d");
    let exported = mesh.directory().join("exported");
    apply(&client, &exported, "--export", 0, &[]);
    assert_eq!(contents(&exported)["retention.yaml"].matches("400d").count(), 2);
    apply(&other.client(0), &exported, "--yes", 1, &["another mesh", "nothing was changed"]);
    apply(&client, &with("keep: 2d, archive: 400d"), "--yes", 0, &["equals"]);
}

#[test]
fn pruning_takes_only_the_objects_of_its_owner_and_needs_all_members() {
    let _turn = Weight::Light.turn();
    let mut mesh = Mesh::start(2, &[]);
    let (client, prune) = (mesh.client(0), "--owner a --prune --yes");
    let all = of_all_kinds(&mesh, [1; 8]);
    apply(&client, &all, prune, 0, &["9 objects"]);
    client.post("/logmesh/v1/view", &[], b"name=by+hand&parameters=a").unwrap();
    let [theirs, taken, rest] = ["theirs", "n0", "rest"].map(|name| {
        write(&mesh, name, &[("a.json", &json!({ "views": [{ "name": name, "parameters": "b=1" }] }).to_string())])
    });
    apply(&client, &theirs, "--owner b --prune", 0, &["equals"]);
    apply(&client, &taken, "--owner b", 1, &["belongs to the owner a"]);
    apply(&client, &write(&mesh, "empty", &[("a.yaml", "views: []")]), prune, 1, &["found no object"]);

    mesh.nodes[1].terminate();
    apply(&client, &rest, prune, 4, &["is away", "differs from the files in 8 objects"]);
    apply(&client, &theirs, "--owner b --check", 6, &["may differ"]);
    mesh.nodes[1].restart();
    mesh.wait_met();
    apply(&mesh.client(1), &taken, "--owner b --take-over", 0, &["  + parameters: b=1"]);
    eventually(LONG_TIMEOUT, "the owner has changed", || {
        client.try_run(&format!("apply --check {}", taken.display())).ok()
    });
    assert_eq!(apply(&client, &rest, prune, 0, &["equals"]).matches("remove ").count(), 7);
    let views = mesh.client(1).json("/logmesh/v1/views");
    assert_eq!(
        json!(Vec::from_iter(views.as_array().unwrap().iter().map(|it| &it["name"]))),
        json!(["by hand", "n0", "rest", "theirs"])
    );
}

#[test]
#[ignore = "a benchmark: make bench-apply"]
fn a_thousand_objects_take_at_most_ten_seconds() {
    let _turn = Weight::Alone.turn();
    let mesh = Mesh::start(3, &[("LOGMESH_HTTP_AUTH", "tokens")]);
    let all = of_all_kinds(&mesh, [100, 20, 20, 40, 20, 199, 400, 200]);
    let one = write(&mesh, "one", &[("a.yaml", "views: [{name: a, parameters: a}]")]);
    let times = [(&all, "1000 objects"), (&all, "1000 objects"), (&one, "1 object")].map(|(files, count)| {
        let began = Instant::now();
        apply(&mesh.client(0), files, "--owner a --prune --yes", 0, &["equals", count]);
        began.elapsed()
    });
    println!("creating, comparing and pruning a thousand objects: {times:.1?}");
    assert!(times.iter().all(|time| *time <= Duration::from_secs(10)));
}

#[track_caller]
fn apply(client: &Client, directory: &Path, flags: &str, code: i32, expected: &[&str]) -> String {
    let words = ["apply", directory.to_str().unwrap()].into_iter().chain(flags.split_whitespace());
    let said = client.run_expecting(code, &Vec::from_iter(words));
    assert!(expected.iter().all(|text| said.contains(text)) && !said.contains("hunter2"), "{expected:?}: {said}");
    said
}

/// Writes files as the volume of a ConfigMap has them.
fn write(mesh: &Mesh, name: &str, files: &[(&str, &str)]) -> PathBuf {
    let directory = mesh.directory().join(name);
    fs::create_dir_all(directory.join("..data")).unwrap();
    for (name, text) in files {
        fs::write(directory.join("..data").join(name), text).unwrap();
        _ = std::os::unix::fs::symlink(format!("..data/{name}"), directory.join(name));
    }
    directory
}

/// Writes a class, and these numbers of fields, rules, assignments, limits, receivers, views, groups and dashboards.
fn of_all_kinds(mesh: &Mesh, counts: [usize; 8]) -> PathBuf {
    let kinds = [
        ("fields:", "- {name: NAME, expression: 'a=(?P<NAME>.)'}"),
        ("rules:", "- {name: NAME, action: drop, words: NAME}"),
        ("retention: [{name: a, keep: 5y}]\nassignments:", "- {tenant: NAME, selector: '{a=`b`}', class: a}"),
        ("limits:", "- {name: bytes_per_second, tenant: NAME, value: 1MB}"),
        ("receivers:", &format!("- {{name: NAME, kind: webhook, tenants: NAME, url: '{}'}}", mesh.client(0).url(""))),
        ("views:", "- {name: NAME, parameters: words=NAME}"),
        (
            "groups:",
            "- {name: NAME, rules: [{alert: A, expr: 'rate({app=`NAME`}[5m]) > 1'}, {alert: B, search: NAME, above: 1}]}",
        ),
        ("", "---\nname: NAME\npanels: [{words: error}, {by: host}, {query: 'rate({app=`NAME`}[5m])'}]"),
    ];
    for (at, ((head, item), count)) in kinds.into_iter().zip(counts).enumerate() {
        let items = String::from_iter((0..count).map(|at| item.replace("NAME", &format!("n{at}")) + "\n"));
        write(mesh, "all", &[(&format!("{at}.yaml"), &format!("{head}\n{items}"))]);
    }
    mesh.directory().join("all")
}

fn contents(directory: &Path) -> BTreeMap<String, String> {
    let entries = fs::read_dir(directory).unwrap().map(Result::unwrap);
    entries.map(|it| (it.file_name().into_string().unwrap(), fs::read_to_string(it.path()).unwrap())).collect()
}

/// Returns what the routes of the kinds say, without authors, times and sizes.
fn listings(client: &Client) -> Vec<String> {
    let varying = regex::Regex::new(r#""(author|saved|version|used_bytes)":[^,}]*|"failures":\[.*?\]"#).unwrap();
    let routes = ["fields", "rules", "retention", "limits", "alerts/receivers", "dashboards", "views"];
    let paths = routes.iter().map(|route| format!("/logmesh/v1/{route}")).chain(["/loki/api/v1/rules".to_owned()]);
    paths.map(|path| varying.replace_all(&client.get(&path).unwrap().text(), "").into_owned()).collect()
}

const COMMANDS: &str = r"field save who {} by=(?P<who>\w+)
rules add robots --sample 10 --words who:robot --tenant default
rules add passwords --redact --preset password --replacement $1
rules add secret-pin --drop --regex hunter2
set mesh.retention 400d
retention set debug --keep 72h --budget 1GB
retention assign debug --selector {level=`debug`}
retention assign debug --tenant logmesh:audit
limits set query.range_max 30d
limits set past_max 1.5d --tenant a
limits set line_bytes_max 20KB --tenant a
alerts receiver add hook --webhook URL --header A:hunter2 --tenant a,b --match severity=page --repeat 1.5h
alerts add Robots who:robot --above 5 --for 0.5h --window 1.5m";
const SAVED: [(&str, &str); 3] = [
    ("/logmesh/v1/view", "name=null: '%C3%A4'+#&parameters=words%3D$a"),
    ("/logmesh/v1/field", "name=code&selector={app=`a`}&expression=(?P<code>.)$"),
    (
        "/logmesh/v1/dashboard",
        r#"{"dashboard":{"name":"../a","variables":[{"name":"a"}],"panels":[{"title":"404","query":"{a=\"${a}\"}"}]}}"#,
    ),
];
const TEAM_RULES: &str = "tenant: shop
groups:
- name: cart
  team: '{team=`cart`}'
  rules:
  - {alert: A, search: timeout, within: '{team=`cart`}', above: 3, annotations: {summary: '{{ $value }}'}}";
const ALERTS_WITH_FIELD: &str = "groups:
- {name: a, rules: [{alert: A, search: 'user:ann', within: '{a=`b`} | regexp `(?P<c>.)`', above: 1}]}
- {name: b, rules: [{alert: A, search: error, by: user, above: 1}]}
- {name: c, rules: [{alert: A, search: user, above: 1}]}";
const REFUSED: &[(&str, &str)] = &[
    ("{name: a, rules: [{alert: A, search: a, above: 1, by: [a,b,c,d,e,f,g,h,i,j,k,l,m,n,o,p,q]}]}", "at most 16"),
    ("# nothing", "a.yaml:1:1: the file is empty"),
    ("{}", "has no object"),
    ("groups:", "has no object"),
    ("{apiVersion: a, kind: AlertingRule, spec: {group: []}}", "needs the field spec.groups"),
    ("groups: []\nrules: &a [{name: a, action: redact}]", "only the alerts"),
    ("{apiVersion: v1, kind: ConfigMap, data: {a: 'rules: [{action: redact}]'}}", "only the alerts"),
    ("{tenant: fake, groups: [{name: a, rules: [{alert: A, expr: vector(1)}]}]}", "is called default"),
    ("views: [", "a.yaml:1:8: invalid YAML"),
    ("\nrecievers: []", "a.yaml:2:1: unknown field; did you mean receivers?"),
    ("views: [{name: a, parameters: b}]", "it is also in"),
    ("rules:\n- name: a\n  tenant:\n  action: drop", "a.yaml:3:3: tenant: the value is empty"),
    ("rules:\n- {name: secret, action: drop, regex: hunter2(}", "a.yaml:2:3: rule secret"),
    ("receivers:\n- {name: a, kind: slack, url: localhost/hunter2}", "a.yaml:2:31: url: a secret must be a reference"),
    ("name: a\npanels:\n- words: a\n- query: '{'", "a.yaml:4:3: panel 2"),
    ("groups:\n- name: a\n  rules:\n  - {alert: A, expr: rate(}", "a.yaml:4:"),
    ("limits:\n- {name: burst, value: 1h}", "a.yaml:2:3: limit limits.burst"),
    ("assignments:\n- {tenant: a, class: b}", "there is no class"),
    ("retention: [{name: default, keep: 1h}]", "--yes"),
    ("retention: [{name: a, keep: 1h}]\nassignments: [{tenant: a, class: a}]", "--yes"),
    ("rules: [{name: a, action: drop, words: a}]", "--yes"),
];
