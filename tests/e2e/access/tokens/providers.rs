//! OpenID Connect with an imitated provider, for behaviour that the real one in `tests/e2e/interface/page/` does not have.

use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::routing::{get, post};
use axum::{Json, Router};
use data_encoding::BASE64URL_NOPAD;
use parking_lot::Mutex;
use ring::signature::{Ed25519KeyPair, KeyPair};
use serde_json::{Value, json};

use crate::harness::{Mesh, Reply, Weight, free_address, now_nanos};

#[test]
fn the_origin_is_sent_only_while_the_provider_asks_for_it() {
    let _turn = Weight::Light.turn();
    let provider = Provider::start();
    for (wanted, requests) in [(Some(PAGE), 2), (Some(PAGE), 1), (None, 2), (None, 1)] {
        let tokens = json!({ "id_token": provider.token("a", "logmesh") });
        *provider.script.lock() = Script { origin: wanted, tokens, keys: keys(), requests: 0 };
        let reply = provider.exchange(&format!("code=c&code_verifier=v&nonce=n&redirect_uri={PAGE}/logs/"));
        assert_eq!((reply.status, provider.script.lock().requests), (200, requests), "{}", reply.text());
    }
}

#[test]
fn a_refresh_needs_no_id_token() {
    let _turn = Weight::Light.turn();
    let provider = Provider::start();
    let accepted = provider.token("a", "logmesh");
    for (access_token, expected) in [
        (accepted.clone(), json!(accepted)),
        (provider.token("a", "other"), Value::Null),
        ("opaque".into(), Value::Null),
    ] {
        provider.script.lock().tokens = json!({ "access_token": access_token, "refresh_token": "next" });
        let reply = provider.exchange("refresh_token=first");
        assert_eq!(reply.status, 200, "{}", reply.text());
        assert_eq!((&reply.json()["token"], &reply.json()["refresh_token"]), (&expected, &json!("next")));
    }
    provider.script.lock().tokens = json!({ "access_token": accepted });
    let reply = provider.exchange(&format!("code=c&code_verifier=v&nonce=n&redirect_uri={PAGE}"));
    assert!(reply.status == 401 && reply.text().contains("no ID token"), "{}", reply.text());
}

#[test]
fn groups_from_user_info_give_rights_on_all_nodes_and_a_refusal_says_what_has_arrived() {
    let _turn = Weight::Light.turn();
    let group = "CN=admin,OU=Groups,DC=example";
    let provider = Provider::with(2, &format!("{group}=read:shop, ops=admin"));
    let whoami = |token: &str| provider.mesh.client(1).with_token(token).get("/logmesh/v1/whoami").unwrap();
    let many = Vec::from_iter((0..9000).map(|at| format!("group-{at}")).chain([group.to_owned()]));
    let mut token = String::new();
    for (claims, user_info, status, words) in [
        (json!({}), json!({ "sub": "other", "groups": ["ops"] }), 401, "another subject"),
        (json!({}), json!({ "sub": "s", "roles": ["ops"] }), 403, r#""roles""#),
        (json!({}), json!({ "sub": "s", "groups": many[..9000] }), 403, r#"Its values: "group-0""#),
        (json!({}), json!("broken"), 503, "UserInfo has failed"),
        (json!({ "_claim_names": { "groups": "src1" } }), Value::Null, 403, "beyond 200 groups"),
        (json!({}), json!({ "sub": "s", "email": "a@b", "groups": many }), 200, "a@b (s)"),
    ] {
        let id_token = provider.sign(claims, "a", "logmesh");
        provider.script.lock().tokens = json!({ "id_token": id_token, "access_token": "a", "user_info": user_info });
        let mut reply = provider.exchange(&format!("code=c&code_verifier=v&nonce=n&redirect_uri={PAGE}"));
        if reply.status == 200 {
            token = reply.json()["token"].as_str().unwrap().to_owned();
            reply = whoami(&token);
        }
        assert!(reply.status == status && reply.text().contains(words), "{words}: {}", reply.text());
    }
    assert_eq!(whoami(&token).json()["rights"], json!(["read"]));
    let forged = BASE64URL_NOPAD.encode(br#"{"name":"s","values":["ops"],"refusal":""}"#);
    for (part, other) in token.split('~').zip([provider.token("a", "logmesh"), forged, String::new()]) {
        assert_eq!(whoami(&token.replace(part, &other)).status, 401);
    }
    let foreign = std::fs::read_to_string(provider.mesh.nodes[0].plan.data.join("admin.token")).unwrap();
    assert!(whoami(foreign.trim()).text().contains("only on their own node"));
}

#[test]
fn unusable_keys_do_not_replace_good_ones() {
    let _turn = Weight::Light.turn();
    let provider = Provider::start();
    let status = |key: &str| {
        let client = provider.mesh.client(0).with_token(&provider.token(key, "logmesh"));
        client.get("/logmesh/v1/whoami").unwrap().status
    };
    assert_eq!(status("a"), 200);
    provider.script.lock().keys = json!([{ "kty": "oct", "kid": "b", "k": "c2VjcmV0" }]);
    // The unknown key makes the node fetch the keys again.
    assert_eq!((status("b"), status("a")), (503, 200));
}

#[test]
fn grants_with_selectors_never_give_more_together() {
    let _turn = Weight::Light.turn();
    let provider = Provider::start();
    let admin = provider.mesh.client(0);
    for (tenant, team) in
        ["shop", "web", "bank"].into_iter().flat_map(|it| ["cart", "pay", "hr"].map(|team| (it, team)))
    {
        let path = format!("/logmesh/v1/lines?app=a&team={team}");
        assert_eq!(admin.post(&path, &[("x-scope-orgid", tenant)], b"line").unwrap().status, 204);
    }
    let person = |groups: &[&str]| admin.with_token(&provider.token_of(groups, "a", "logmesh"));
    for (groups, tenants, teams) in [
        (&["cart"][..], "shop", json!(["cart"])),
        (&["cart", "shop"], "shop", json!(["cart", "hr", "pay"])),
        (&["cart", "web"], "web", json!(["cart", "hr", "pay"])),
        (&["cart", "web"], "shop", json!(["cart"])),
        (&["cart", "web"], "shop|web", json!(["cart"])),
        (&["cart", "clean"], "shop", json!(["cart"])),
        (&["cart", "pay"], "shop", json!(["cart"])),
        (&["cart", "pay"], "bank", json!(["pay"])),
        (&["pay", "hr"], "shop", json!(["hr", "pay"])),
        (&["pay", "hr"], "bank", json!(["pay"])),
        (&["pay", "hr"], "shop|bank", json!(["pay"])),
        (&["pay", "hr"], "shop|web", json!(403)),
        (&["pay", "hr", "loud"], "shop", json!(["cart", "hr", "pay"])),
        (&["loud", "upper"], "shop", json!(["cart"])),
        (&["cart", "web"], "bank", json!(403)),
    ] {
        let reply = person(groups).post("/loki/api/v1/label/team/values", &[("x-scope-orgid", tenants)], b"").unwrap();
        let found = if reply.status == 200 { reply.json()["data"].take() } else { json!(reply.status) };
        assert_eq!(found, teams, "{groups:?} {tenants}");
    }
    // Saved objects belong to the first selector, also while the person reads the streams of two.
    let [one, both] = [&["pay"][..], &["pay", "hr"]].map(person);
    let shop = [("x-scope-orgid", "shop")];
    let group = br#"{"name":"ours","rules":[{"alert":"A","expr":"count_over_time({app=`a`}[1m])"}]}"#;
    assert_eq!(both.post("/loki/api/v1/rules/team", &shop, group).unwrap().status, 202);
    for client in [one, both] {
        let request = client.agent().get(client.url("/prometheus/api/v1/rules")).header(shop[0].0, shop[0].1);
        let reply = Reply::read(request.header("authorization", client.authorization().unwrap()).call().unwrap());
        assert_eq!(reply.unwrap().json()["data"]["groups"][0]["name"], "ours");
    }
    // The preview of a deletion shows lines only to a person who may read all streams.
    let form = format!("query={{team=`hr`}}&start={}", now_nanos() / 1_000_000_000 - 600);
    for (reader, count) in [("cart", Value::Null), ("shop", json!(1))] {
        let preview = person(&["clean", reader]).post("/logmesh/v1/deletions/preview", &[], form.as_bytes()).unwrap();
        assert_eq!(preview.json()["count"], count, "{reader}");
    }
}

/// A provider on loopback, and a node that trusts it.
struct Provider {
    issuer: String,
    script: Arc<Mutex<Script>>,
    mesh: Mesh,
    _server: tokio::runtime::Runtime,
}

/// The provider's answers.
struct Script {
    /// The only accepted value of the header `Origin`.
    origin: Option<&'static str>,
    /// Its field `user_info` is the answer of that endpoint.
    tokens: Value,
    keys: Value,
    /// The number of requests for tokens.
    requests: usize,
}

impl Provider {
    fn start() -> Self {
        Self::with(1, GRANTS)
    }

    fn with(nodes: usize, grants: &str) -> Self {
        let address = free_address();
        let issuer = format!("http://{address}");
        let script = Arc::new(Mutex::new(Script { origin: None, tokens: Value::Null, keys: keys(), requests: 0 }));
        let metadata = json!({
            "issuer": issuer,
            "jwks_uri": format!("{issuer}/keys"),
            "authorization_endpoint": issuer,
            "userinfo_endpoint": format!("{issuer}/me"),
            "token_endpoint": format!("{issuer}/token"),
        });
        let routes = Router::new()
            .route("/.well-known/openid-configuration", get(Json(metadata)))
            .route("/keys", get(answer_keys))
            .route("/me", get(answer_user_info))
            .route("/token", post(answer_tokens))
            .with_state(script.clone());
        let server = tokio::runtime::Runtime::new().unwrap();
        let listener = server.block_on(tokio::net::TcpListener::bind(address)).unwrap();
        server.spawn(async { axum::serve(listener, routes).await });
        let mesh = Mesh::start(
            nodes,
            &[("LOGMESH_HTTP_AUTH", "tokens"), ("LOGMESH_OIDC_ISSUER", &issuer), ("LOGMESH_OIDC_GRANTS", grants)],
        );
        Self { issuer, script, mesh, _server: server }
    }

    fn token(&self, key: &str, audience: &str) -> String {
        self.token_of(&["shop"], key, audience)
    }

    fn token_of(&self, groups: &[&str], key: &str, audience: &str) -> String {
        self.sign(json!({ "groups": groups }), key, audience)
    }

    fn sign(&self, mut more: Value, key: &str, audience: &str) -> String {
        let expires = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs() + 600;
        let mut claims = json!({ "iss": self.issuer, "aud": audience, "sub": "s", "exp": expires, "nonce": "n" });
        claims.as_object_mut().unwrap().append(more.as_object_mut().unwrap());
        let parts = [json!({ "alg": "EdDSA", "kid": key }), claims];
        let signed = parts.map(|part| BASE64URL_NOPAD.encode(part.to_string().as_bytes())).join(".");
        format!("{signed}.{}", BASE64URL_NOPAD.encode(key_pair().sign(signed.as_bytes()).as_ref()))
    }

    fn exchange(&self, form: &str) -> Reply {
        let headers = [("content-type", "application/x-www-form-urlencoded")];
        self.mesh.client(0).without_token().post("/logmesh/v1/login", &headers, form.as_bytes()).unwrap()
    }
}

async fn answer_keys(State(script): State<Arc<Mutex<Script>>>) -> Json<Value> {
    Json(json!({ "keys": script.lock().keys }))
}

async fn answer_user_info(State(script): State<Arc<Mutex<Script>>>) -> Json<Value> {
    Json(script.lock().tokens["user_info"].clone())
}

/// Refuses with the codes of Entra ID.
async fn answer_tokens(
    State(script): State<Arc<Mutex<Script>>>,
    headers: HeaderMap,
    _form: String,
) -> (StatusCode, Json<Value>) {
    let mut script = script.lock();
    script.requests += 1;
    if headers.get("origin").map(|origin| origin.to_str().unwrap()) == script.origin {
        return (StatusCode::OK, Json(script.tokens.clone()));
    }
    let code = if script.origin.is_some() { "AADSTS9002327" } else { "AADSTS9002326" };
    (StatusCode::BAD_REQUEST, Json(json!({ "error": "invalid_request", "error_description": format!("{code}: no") })))
}

fn key_pair() -> Ed25519KeyPair {
    Ed25519KeyPair::from_seed_unchecked(&[7; 32]).unwrap()
}

fn keys() -> Value {
    json!([{ "kty": "OKP", "crv": "Ed25519", "kid": "a", "x": BASE64URL_NOPAD.encode(key_pair().public_key().as_ref()) }])
}

const GRANTS: &str = r#"shop=read:shop, web=read:web, clean=delete:shop,
    cart=read:shop{team="cart", app=~"[a-z]{1,9}"}, pay=read+alert:shop+bank{team="pay"},
    hr=read:shop{team="hr"}, loud=read:shop{team=~"(?i)CART"}, upper=read:shop{team="HR"}"#;
const PAGE: &str = "https://logs.example.com:3100";
