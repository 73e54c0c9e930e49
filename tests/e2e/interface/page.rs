//! The page in a real browser, against real nodes. Each test runs a script in `page/`, which drives Chromium and fails on
//! errors, violations of the page's security policy, requests to other hosts, and findings of an accessibility checker.
//! The screenshots are in the target directory, under `tmp/page`.
//!
//! The tests run alone, because Chromium and three nodes keep two cores busy, and some steps depend on the page's timers.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::LazyLock;

use crate::harness::{Mesh, Namespaces, NodePlan, Weight, binary, free_address, is_root, size_from_env, skip};
use crate::installed;

#[test]
fn a_cause_is_found_with_the_mouse() {
    let _turn = Weight::Alone.turn();
    run_script("search", &mut Mesh::start(3, &[]));
}

#[test]
fn the_incident_of_the_demo_is_found_in_five_clicks() {
    let _turn = Weight::Alone.turn();
    run_script("incident", &mut Mesh::start(3, &[]));
}

#[test]
fn words_traces_and_json_need_no_logql() {
    let _turn = Weight::Alone.turn();
    run_script("everyday", &mut Mesh::start(3, &[("LOGMESH_HTTP_TRACE_URL", "https://viewer.example/trace/{id}")]));
}

#[test]
fn everything_works_with_the_keyboard() {
    let _turn = Weight::Alone.turn();
    run_script("keyboard", &mut Mesh::start(3, &[]));
}

#[test]
fn logs_are_explored_and_a_query_is_cancelled() {
    let _turn = Weight::Alone.turn();
    run_script("explore", &mut Mesh::start(3, &[]));
}

#[test]
#[ignore = "a benchmark: make bench-page, or make soak"]
fn the_page_is_fast_with_ten_million_lines() {
    let _turn = Weight::Alone.turn();
    run_script("feel", &mut Mesh::start(3, &[("LOGMESH_STORE_SEAL_AFTER_QUIET", "5s")]));
}

#[test]
#[ignore = "a benchmark: make bench-page, or make soak"]
fn twelve_panels_are_fast_with_ten_million_lines() {
    let _turn = Weight::Alone.turn();
    run_script("panels", &mut Mesh::start(3, &[("LOGMESH_STORE_SEAL_AFTER_QUIET", "5s")]));
}

#[test]
fn a_dashboard_is_made_in_twenty_clicks_and_each_service_has_an_overview() {
    let _turn = Weight::Alone.turn();
    run_script("dashboards", &mut Mesh::start(3, &[("LOGMESH_HTTP_AUTH", "tokens")]));
}

#[test]
fn top_lists_tables_and_charts_need_only_clicks() {
    let _turn = Weight::Alone.turn();
    run_script("charts", &mut Mesh::start(3, &[]));
}

#[test]
fn questions_are_typed_clicked_and_stored() {
    let _turn = Weight::Alone.turn();
    run_script("questions", &mut Mesh::start(1, &[]));
}

#[test]
fn a_chart_is_kept_and_shown_for_a_year() {
    let _turn = Weight::Alone.turn();
    run_script("kept", &mut Mesh::start(1, &[]));
}

#[test]
fn a_saved_view_opens_for_others_on_every_node() {
    let _turn = Weight::Alone.turn();
    run_script("views", &mut Mesh::start(3, &[("LOGMESH_HTTP_AUTH", "tokens")]));
}

#[test]
fn a_search_becomes_an_alert_that_reaches_a_webhook() {
    let _turn = Weight::Alone.turn();
    run_script("alerts", &mut Mesh::start(3, &[("LOGMESH_HTTP_AUTH", "tokens")]));
}

#[test]
fn a_rule_gets_labels_and_is_edited_without_losing_anything() {
    let _turn = Weight::Alone.turn();
    run_script("editing", &mut Mesh::start(1, &[]));
}

#[test]
fn an_alert_on_a_quiet_service_fires_and_a_field_is_saved() {
    let _turn = Weight::Alone.turn();
    run_script("quiet", &mut Mesh::start(1, &[]));
}

#[test]
fn a_panel_shows_the_quality_of_a_model() {
    let _turn = Weight::Alone.turn();
    run_script("quality", &mut Mesh::start(1, &[]));
}

#[test]
fn an_experiment_is_judged_and_drift_is_shown() {
    let _turn = Weight::Alone.turn();
    run_script("models", &mut Mesh::start(2, &[]));
}

#[test]
fn the_view_of_the_mesh_is_true_and_readable_with_a_hundred_nodes() {
    let _turn = Weight::Alone.turn();
    run_script("mesh", &mut Mesh::start(3, &[]));
}

#[test]
fn late_forwarders_are_named_and_one_is_found_among_ten_thousand() {
    let _turn = Weight::Alone.turn();
    let mut mesh = Mesh::start(1, &[("LOGMESH_HTTP_AUTH", "tokens"), ("LOGMESH_FORWARD_REPORT_INTERVAL", "300ms")]);
    let created = mesh.client(0).post("/logmesh/v1/enrolment", &[], br#"{"name":"web"}"#).expect("it answers").json();
    let key_file = mesh.directory().join("key");
    fs::write(&key_file, created["key"].as_str().expect("the member creates a key")).unwrap();
    let plan = NodePlan::new(mesh.directory(), "web-1").set("LOGMESH_FORWARD_TO", &mesh.client(0).url(""));
    let mut forwarder = plan.set("LOGMESH_FORWARD_KEY_FILE", &key_file.to_string_lossy()).start();
    forwarder.wait_ready();
    mesh.nodes.push(forwarder);
    run_script("hosts", &mut mesh);
}

#[test]
fn the_noisiest_pattern_is_found_and_sampled() {
    let _turn = Weight::Alone.turn();
    run_script("costs", &mut Mesh::start(2, &[]));
}

#[test]
fn a_year_is_readable_and_only_problems_are_marked() {
    let _turn = Weight::Alone.turn();
    run_script("calm", &mut Mesh::start(1, &[("LOGMESH_RETENTION", "400d")]));
}

#[test]
fn the_manual_is_reached_and_searched() {
    let _turn = Weight::Alone.turn();
    run_script("manual", &mut Mesh::start(1, &[]));
}

#[test]
fn a_conversation_is_shown_as_one() {
    let _turn = Weight::Alone.turn();
    run_script("conversations", &mut Mesh::start(1, &[]));
}

#[test]
fn hostile_lines_are_only_text() {
    let _turn = Weight::Alone.turn();
    run_script("hostile", &mut Mesh::start(3, &[]));
}

#[test]
fn a_node_that_is_away_is_named_until_it_returns() {
    let _turn = Weight::Alone.turn();
    run_script("away", &mut Mesh::start(3, &[]));
}

#[test]
fn a_search_that_waits_for_a_node_names_it_and_shows_what_the_others_have() {
    let _turn = Weight::Alone.turn();
    run_script("waits", &mut Mesh::start(3, &[]));
}

#[test]
fn the_page_shows_what_its_address_and_its_field_say_also_behind_nginx() {
    let _turn = Weight::Alone.turn();
    let nginx = ("NGINX", installed::gateways().join("usr/sbin/nginx").display().to_string());
    let env = vec![nginx, ("PROXY", free_address().to_string())];
    run_script_with("state", &mut Mesh::start(1, &[("LOGMESH_RETENTION", "400d")]), Extras { env, namespaces: None });
}

#[test]
fn nobody_loses_work_or_sees_that_of_the_last_user() {
    let _turn = Weight::Alone.turn();
    run_script("saving", &mut Mesh::start(1, &[("LOGMESH_HTTP_AUTH", "tokens")]));
}

#[test]
fn two_browsers_edit_a_dashboard_across_a_partition() {
    let _turn = Weight::Alone.turn();
    let namespaces = match Namespaces::make(2) {
        Ok(namespaces) => namespaces,
        Err(why) => return skip(&why),
    };
    let extras = Extras { env: Vec::new(), namespaces: Some(&namespaces) };
    run_script_with("forks", &mut Mesh::start_in_namespaces(&namespaces, &[]), extras);
}

/// `make soak-page` draws new seeds.
#[test]
fn the_page_agrees_with_the_api_after_each_random_step() {
    let _turn = Weight::Alone.turn();
    let first = size_from_env("LOGMESH_TEST_PAGE_SEED", 1);
    for seed in first..first + size_from_env("LOGMESH_TEST_PAGE_WALKS", 2) {
        println!("LOGMESH_TEST_PAGE_SEED={seed}");
        run_script_with(
            "walk",
            &mut Mesh::start(2, &[]),
            Extras { env: vec![("SEED", seed.to_string())], namespaces: None },
        );
    }
}

#[test]
fn the_commands_of_an_empty_mesh_work_when_pasted() {
    let _turn = Weight::Alone.turn();
    run_script("first", &mut Mesh::start(1, &[]));
}

#[test]
fn people_sign_in_with_a_token_or_a_provider() {
    let _turn = Weight::Alone.turn();
    let mut mesh = Mesh::start_secure(|plan| {
        add_provider(plan);
        let file = plan.data.with_extension("token");
        fs::write(&file, "a+token/from,a(vault)==").unwrap();
        *plan = plan.clone().set("LOGMESH_HTTP_TOKEN_FILES", &format!("{}=read:shop", file.display()));
    });
    run_script("login", &mut mesh);
}

#[test]
fn users_of_the_host_see_what_they_may_read_or_sign_in_with_a_link() {
    let _turn = Weight::Alone.turn();
    if !is_root() {
        return skip("clients can run as other users only with root");
    }
    run_script("users", &mut Mesh::start(1, &[("LOGMESH_HTTP_READ_GROUPS", "daemon")]));
}

#[test]
fn a_team_edits_and_silences_its_alert_and_another_sees_nothing() {
    let _turn = Weight::Alone.turn();
    let grants = "operators=admin, cart=read+alert:default{team=`cart`}, pay=read+alert:default{team=`pay`}";
    let mut mesh = Mesh::start_secure(|plan| {
        add_provider(plan);
        *plan = plan.clone().set("LOGMESH_OIDC_GRANTS", grants);
    });
    run_script("teams", &mut mesh);
}

#[test]
fn only_valid_tokens_of_the_provider_are_accepted() {
    let _turn = Weight::Alone.turn();
    let mut mesh = Mesh::start_secure(|plan| {
        add_provider(plan);
        let secret = plan.data.with_extension("secret");
        fs::write(&secret, "a secret: with + and %\n").unwrap();
        *plan = plan.clone().set("LOGMESH_OIDC_CLIENT_SECRET_FILE", &secret.to_string_lossy());
    });
    run_script("forged", &mut mesh);
}

/// Adds the settings for `page/provider.mjs`, which uses the node's certificate.
fn add_provider(plan: &mut NodePlan) {
    *plan = plan
        .clone()
        .set("LOGMESH_OIDC_ISSUER", &format!("https://localhost:{}", free_address().port()))
        .set("LOGMESH_OIDC_SCOPES", "profile,email,offline_access")
        .set("LOGMESH_OIDC_CA", &plan.tls.as_ref().expect("the node uses TLS").cert)
        .set("LOGMESH_OIDC_GRANTS", "shop=read+delete:shop, web=read:web, operators=admin");
}

/// Optional settings of a script.
#[derive(Default)]
struct Extras<'a> {
    env: Vec<(&'static str, String)>,
    /// The networks of the nodes, for the orders `cut` and `heal`.
    namespaces: Option<&'a Namespaces>,
}

fn run_script(name: &str, mesh: &mut Mesh) {
    run_script_with(name, mesh, Extras::default());
}

/// Runs a script with the addresses of all nodes. The script can ask to kill, start, freeze or thaw a node by printing, for example,
/// `kill 2`, and waits for the answer `done`.
fn run_script_with(name: &str, mesh: &mut Mesh, Extras { env, namespaces }: Extras<'_>) {
    let browsers = ["chromium-headless-shell", "chromium", "chromium-browser", "google-chrome"];
    let Some(chromium) = browsers.into_iter().find_map(find_program) else {
        return skip("Chromium is not installed");
    };
    let shots = Path::new(env!("CARGO_TARGET_TMPDIR")).join("page").join(name);
    let _ = fs::remove_dir_all(&shots);
    fs::create_dir_all(&shots).expect("the target directory can be written");
    let mut command = Command::new("node");
    // They are copied only once, because other tests are reading them.
    static SCRIPTS: LazyLock<PathBuf> = LazyLock::new(copy_scripts);
    command.arg(SCRIPTS.join(format!("{name}.mjs")));
    command.args((0..mesh.nodes.len()).map(|at| mesh.client(at).url("")));
    command.env("CHROMIUM", chromium).env("SHOTS", &shots).env("LOGMESH", binary()).envs(env);
    command.env("REPOSITORY", Path::new(env!("CARGO_MANIFEST_DIR")).join(".."));
    if let Some(tls) = &mesh.nodes[0].plan.tls {
        command.envs([("TLS_CERT", &tls.cert), ("TLS_KEY", &tls.key), ("NODE_EXTRA_CA_CERTS", &tls.cert)]);
    }
    if mesh.nodes[0].plan.settings.iter().any(|(name, _)| name == "LOGMESH_HTTP_AUTH") {
        command.env("ADMIN_TOKEN", mesh.token("admin")).envs(mesh.nodes[0].plan.settings.clone());
    }
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("Node.js is installed");
    let mut answers = child.stdin.take().expect("it is a pipe");
    for line in BufReader::new(child.stdout.take().expect("it is a pipe")).lines() {
        let line = line.expect("the script prints text");
        match line.split_once(' ').map(|(verb, at)| (verb, at.parse::<usize>())) {
            Some(("kill", Ok(at))) => mesh.nodes[at].kill9(),
            Some(("freeze", Ok(at))) => mesh.nodes[at].signal("STOP"),
            Some(("thaw", Ok(at))) => mesh.nodes[at].signal("CONT"),
            Some(("start", Ok(at))) => mesh.nodes[at].restart(),
            Some(("cut", Ok(first))) => namespaces.expect("the nodes have networks").cut(first),
            Some(("heal", _)) => namespaces.expect("the nodes have networks").heal(),
            _ => {
                println!("{name}: {line}");
                continue;
            }
        }
        writeln!(answers, "done").expect("the script is running");
    }
    let status = child.wait().expect("a child can be waited for");
    assert!(status.success(), "{name}.mjs failed; see the screenshots in {}", shots.display());
}

/// Copies all scripts to the directory of their packages, because Node.js looks for packages next to a script.
fn copy_scripts() -> PathBuf {
    let directory = installed::node();
    let scripts = fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/e2e/interface/page"));
    for script in scripts.expect("the scripts are there") {
        let script = script.expect("a directory can be listed");
        fs::copy(script.path(), directory.join(script.file_name())).expect("the target directory can be written");
    }
    directory
}

fn find_program(name: &str) -> Option<PathBuf> {
    std::env::split_paths(&std::env::var_os("PATH")?).map(|directory| directory.join(name)).find(|path| path.is_file())
}
