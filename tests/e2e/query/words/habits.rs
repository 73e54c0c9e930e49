//! The syntax of other search tools, escaped text and unusual keys.

use serde_json::{Value, json};

use super::{ALL, COPIES, SEAL_SOON, ask, push_recent, sealed, translate};
use crate::harness::{Client, Mesh, Weight, count, run_logmesh};

#[test]
fn habitual_searches_find_escaped_lines_and_any_field() {
    let _turn = Weight::Heavy.turn();
    let mut wrong = Vec::new();
    for (mesh, state) in [(filled(&[]), "unsealed"), (sealed(filled(&[SEAL_SOON])), "sealed")] {
        for (typed, expected) in SEARCHES {
            wrong.extend(check(&mesh.client(0), typed, expected).map(|error| format!("{state}: {error}")));
        }
        let top = |field| {
            let (_, found, errors) = run_logmesh(&["top", field, "--json", "--node", &mesh.client(0).url("")]);
            serde_json::from_str::<Value>(&found).map_or(json!(errors), |found| found["values"].clone())
        };
        for (field, value) in [("request_id", "7f3a"), ("@module", "core"), ("状态", "失败"), ("user name", "Ann Lee")]
        {
            let found = top(field);
            wrong.extend((found != json!([[value, COPIES]])).then(|| format!("{state}: top {field} is {found}")));
        }
        for (field, value) in [("acct.no", "1"), ("acct_no", "2")] {
            let found = top(field);
            let lines = if value == "1" { 2 * COPIES } else { COPIES };
            let is_right = found.as_array().is_some_and(|found| found.contains(&json!([value, lines])));
            wrong.extend((!is_right).then(|| format!("{state}: top {field} is {found}")));
        }
        let first = count(&mesh.client(0), &format!(r#"{ALL} | json | __error__="" | acct_no=~"1|3|6""#));
        wrong.extend((first != 4 * COPIES).then(|| format!("{state}: json reads the first key in {first} lines")));
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn a_translation_finds_the_lines_that_arrive_later() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    let client = mesh.client(0);
    push_recent(&client, "shop", &[json!([r#"{"status":200,"tags":["a"]}"#]), json!(["id=7 done"])]);
    let cases = [
        ("service_name:shop late", "SHOP", "late"),
        ("service:pay", "pay", "paid"),
        ("status=503", "shop", r#"{"status":503}"#),
        ("status:4xx", "shop", r#"{"status":404}"#),
        ("id=7 again", "shop", r#"{"id":7,"m":"again"}"#),
        ("tags:beta", "shop", r#"{"tags":["beta"]}"#),
        ("db:5432", "shop", "dial db:5432"),
        ("exit code -1", "shop", "exit code -1"),
        ("rt:>1s", "shop", "rt=1.5"),
    ];
    let queries = cases.map(|(typed, ..)| translate(&client, typed));
    cases.iter().for_each(|(_, service, line)| push_recent(&client, service, &[json!([line])]));
    assert_eq!(queries.each_ref().map(|query| count(&client, query)), [1; 9], "{queries:#?}");
}

#[test]
fn commands_search_for_ids_and_group_by_any_field() {
    let _turn = Weight::Light.turn();
    let mesh = filled(&[]);
    let run = |arguments: &[&str]| run_logmesh(&[arguments, &["--node", &mesh.client(0).url("")]].concat()).1;
    for id in ["2026-0042", "555-0100", "4711"] {
        assert_eq!(run(&["query", id, "--limit", "1", "--output", "raw"]), "order 2026-0042 of 4711, call 555-0100\n");
    }
    for (sum, value) in [("1 + 1", "2"), ("vector(1)", "1"), ("1000+1", "1001")] {
        assert_eq!(run(&["query", sum, "--output", "raw"]).lines().next(), Some(value), "{sum}");
    }
    let rule = run(&["alerts", "add", "A", "loaded", "--above", "1", "--by", "@module", "--print"]);
    assert!(rule.contains(&format!(r#"sum by (_module) (count_over_time({ALL} |* "loaded" | fields"#)), "{rule}");
}

#[test]
fn a_name_in_another_case_finds_metadata_and_keys_in_other_scripts() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    let client = mesh.client(0);
    let row = json!(["503,/a", { "Status": "503", "Request Path": "/a", "Имя": "Аня", "SKU": "7", "took": "3" }]);
    push_recent(&client, "shop", &[row, json!(["200,/b", { "Status": "200" }]), json!([r#"{"Город":"Омск"}"#])]);
    let cases = [
        ("status:>=500", 1),
        ("status!=200", 1),
        ("-status:200", 2),
        ("status:*", 2),
        ("request_path:/a", 1),
        ("имя:аня", 1),
        ("город:омск", 1),
        ("sku:7", 1),
        ("Took:>2", 1),
    ];
    assert_eq!(cases.map(|(typed, _)| (typed, count(&client, &translate(&client, typed)))), cases);
}

#[test]
fn a_key_in_another_script_has_one_name_in_lines_and_in_metadata() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    let client = mesh.client(0);
    for key in ["имя", "user.名前", "имя_id", "2名前", "größe", "took_μs"] {
        push_recent(
            &client,
            "shop",
            &[json!([json!({ key: "a" }).to_string()]), json!([format!("{key}?"), { key: "a" }])],
        );
        assert_eq!(count(&client, &translate(&client, &format!("{key}:a"))), 2, "{key}");
    }
}

#[test]
fn a_star_within_a_word_finds_metadata_and_escapes() {
    let _turn = Weight::Light.turn();
    let entries = [json!(["q=c%6Fnnected"]), json!(["up", {"state": "Connected"}]), json!(["connection closed"])];
    let filled = |settings| {
        let mesh = Mesh::start(1, settings);
        push_recent(&mesh.client(0), "shop", &entries);
        mesh
    };
    for mesh in [filled(&[]), sealed(filled(&[SEAL_SOON]))] {
        let found = |typed| count(&mesh.client(0), &translate(&mesh.client(0), typed));
        assert_eq!(["conn*ed", "-conn*ed", "a:b OR conn*ed", "conn* *ed"].map(found), [2, 1, 2, 3]);
    }
}

/// Returns a message unless a search finds and counts exactly the lines with these names.
fn check(client: &Client, typed: &str, expected: &str) -> Option<String> {
    let reply = client.get_with("/logmesh/v1/words", &[("words", typed)]).unwrap();
    let Some(query) = (reply.status == 200).then(|| reply.json()["query"].as_str().unwrap().to_owned()) else {
        return Some(format!("{typed}: {}", reply.text()));
    };
    let answer = ask(client, "/loki/api/v1/query_range", &[("query", &query), ("limit", "1000")]);
    let entries = answer["data"]["result"].as_array().unwrap().iter().flat_map(|it| it["values"].as_array().unwrap());
    let texts = Vec::from_iter(entries.map(|entry| entry[1].as_str().unwrap()));
    let found = Vec::from_iter(LINES.iter().filter(|(_, text)| texts.contains(text)).map(|(name, _)| *name));
    let counted = count(client, &query);
    (found.join(" ") != expected || counted != COPIES * found.len() as u64)
        .then(|| format!("{typed} became {query}, found {found:?} and counted {counted}"))
}

fn filled(settings: &[(&str, &str)]) -> Mesh {
    let mesh = Mesh::start(1, settings);
    let lines = LINES.iter().flat_map(|(_, text)| (0..COPIES).map(move |_| json!([text])));
    push_recent(&mesh.client(0), "shop", &Vec::from_iter(lines));
    mesh
}

/// The name and the text of each line.
const LINES: &[(&str, &str)] = &[
    ("orders", "timeout in orders"),
    ("health", "timeout in health check"),
    ("disk", "WARN disk is not healthy"),
    ("id", "order 2026-0042 of 4711, call 555-0100"),
    ("ok", r#"{"status":200,"took_ms":1500,"Region":"eu"}"#),
    ("failed", r#"{"status":503,"took_ms":20,"ip":"10.1.2.3"}"#),
    ("odd", r#"{"status":"gone","took_ms":"?","ip":"none"}"#),
    ("python", r#"{"m": "\u63a5redis \u041e\u0448\u0438\u0431\u043a\u0430 caf\u00e9"}"#),
    ("dotnet", r#"{"m":"to ann\u002Bshop@example.org"}"#),
    ("gson", r#"{"m":"item\u003d77 \u0070ostgres"}"#),
    ("url", "GET /find?q=red+shoes&to=bob%40example.org&in=M%C3%BCnchen"),
    ("percent", "GET /find?q=%6Dem%63ached&from=10%2E9%2E8%2E7"),
    ("dotted", r#"{"acct.no":1,"acct_no":2}"#),
    ("plain", r#"{"acct_no":3,"acct":{"no":4},"acct-no":5}"#),
    ("nested", r#"{"acct":{"no":6},"acct.no":7}"#),
    ("keys", "acct.no=8 acct_no=9"),
    ("single", r#"{"acct_no":1}"#),
    ("hclog", r#"{"@module":"core","@message":"loaded","user name":"Ann Lee","json":true}"#),
    ("chinese", r#"{"用户":"失败","\u72b6\u6001":"失败","订单":{"编号":7}}"#),
    ("russian", "город=Москва улица=Тверская"),
    ("timed", r#"10.0.0.1 - - [26/Dec/2026:01:26:48 -0300] "GET /a HTTP/1.1" 302 1 "-" "curl" 3.100"#),
    ("pairs", r#"10.0.0.2 - - [26/Dec/2026:01:26:48 -0300] "GET /b HTTP/1.1" 404 1 "-" "c" rt=0.9 request_id=7f3a"#),
];

/// Each search with the names of the lines that it must find, in the order of [`LINES`].
const SEARCHES: &[(&str, &str)] = &[
    ("timeout NOT health", "orders"),
    ("timeout AND NOT health", "orders"),
    ("(timeout AND orders) OR disk", "orders disk"),
    ("(timeout AND NOT orders) OR disk", "health disk"),
    ("timeout NOT (health check)", "orders"),
    ("orders or disk", "orders disk"),
    ("disk is NOT healthy today", ""),
    ("WARN disk is NOT healthy", "disk"),
    ("ti*ut -or*rs", "health"),
    ("ti*ut OR disk", "orders health disk"),
    ("post*es OR mem*hed", "gson percent"),
    ("find -me*ed", "url"),
    ("mü*en OR ош*ка", "python url"),
    ("status!=200", "failed odd timed pairs"),
    ("status:5xx", "failed"),
    ("status:[500 TO 599]", "failed"),
    ("status:{200 TO 404]", "timed pairs"),
    ("status:[300 TO 399] OR disk", "disk timed"),
    ("_exists_:status NOT status:[300 TO 599]", "ok odd"),
    ("status:* (NOT status:>300 OR took_ms:<100)", "ok failed odd"),
    ("(status:200 AND took_ms:>1s) OR (status:4xx AND path:/b)", "ok pairs"),
    ("status = 503", "failed"),
    ("ip:10.1.0.0/16", "failed"),
    ("ip:* -ip:10.1.0.0/16", "odd"),
    ("level:>=warn disk", "disk"),
    ("redis ОШИБКА", "python"),
    ("caf", ""),
    ("ann+shop@example.org", "dotnet"),
    ("item=77", "gson"),
    ("postgres", "gson"),
    (r#""red shoes" bob@example.org münchen"#, "url"),
    ("example.org -bob@example.org", "dotnet"),
    ("memcached 10.9.8.7", "percent"),
    ("find -memcached", "url"),
    ("acct.no:1", "dotted single"),
    ("acct.no:(2 OR 3 OR 5 OR 6 OR 9)", ""),
    ("acct.no:>3", "plain nested keys"),
    ("acct_no:(2 OR 3 OR 9)", "dotted plain keys"),
    ("acct_no:1", "single"),
    ("acct-no:5", "plain"),
    ("acct.no:* -acct.no:4", "dotted nested keys single"),
    ("acct.no:1 acct_no:2", "dotted"),
    ("acct.no:1 OR acct_no:9", "dotted keys single"),
    ("acct_no:>1 -acct.no:>3", "dotted"),
    ("@module:core", "hclog"),
    ("module:core", "hclog"),
    ("@status:503", "failed"),
    ("region:EU", "ok"),
    (r#""user name":"ann lee" json:true"#, "hclog"),
    ("状态:失败 订单.编号:>5", "chinese"),
    ("姓名:失败", ""),
    ("улица:тверская", "russian"),
    ("улица:москва", ""),
    ("request_time:>1s", "timed"),
    ("request_time:[500ms TO 1s]", "pairs"),
    ("rt:>=0.8", "pairs"),
    ("request_id:7f3a", "pairs"),
];
