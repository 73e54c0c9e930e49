//! Creates the Secrets of the Helm chart, for tools that render it without seeing the cluster. It never changes an object
//! that exists, so a second run keeps the mesh working, and finishes an interrupted one.

use std::io::Write;

use data_encoding::BASE64;
use logmesh_gossip::Secret;
use logmesh_kubernetes::{Api, ApiError, Detail};
use logmesh_settings::config::Config;
use serde_json::{Map, Value, json};

use super::certificate;
use crate::Failure;
use crate::output::stdout;

/// Creates the missing `secrets`. The end of each name says what it holds. `names` are those of the certificate.
pub(super) fn create_secrets(secrets: &[String], names: &[String]) -> Result<(), Failure> {
    let account = std::env::var_os("LOGMESH_COLLECT_KUBERNETES_ACCOUNT");
    let account = account.map_or_else(|| Config::default().collect.kubernetes_account, Into::into);
    let api = Api::of_pod(&account).ok_or_else(|| Failure::Usage("--cluster-secret works only in a pod".to_owned()))?;
    let namespace = Namespace { path: format!("/api/v1/namespaces/{}", api.namespace().map_err(failed)?), api };
    for name in secrets {
        match name.rsplit_once('-') {
            Some((_, "mesh")) => namespace.create_random(name, &["secret"])?,
            Some((_, "tokens")) => namespace.create_random(name, &["admin", "grafana", "prometheus", "push"])?,
            Some((release, "tls")) => namespace.create_certificate(name, &format!("{release}-ca"), names)?,
            _ => return Err(Failure::Usage(format!("{name} must end with -mesh, -tokens or -tls"))),
        }
    }
    Ok(())
}

struct Namespace {
    api: Api,
    path: String,
}

impl Namespace {
    fn create_random(&self, name: &str, keys: &[&str]) -> Result<(), Failure> {
        let random = |key: &&str| ((*key).to_owned(), encode(&Secret::generate().reveal()));
        self.read_or_create("Secret", name, || Ok(json!({ "data": Map::from_iter(keys.iter().map(random)) }))).map(drop)
    }

    fn create_certificate(&self, name: &str, authority_name: &str, names: &[String]) -> Result<(), Failure> {
        let authority = self.read_or_create("Secret", authority_name, || {
            certificate::generate_authority().map(|pair| secret_of(&pair)).map_err(failed)
        })?;
        let (ca, listed) = (decode(&authority, "tls.crt"), names.join(","));
        let tls = self.read_or_create("Secret", name, || {
            let all = [names, &["127.0.0.1".to_owned(), "::1".to_owned()]].concat();
            let foreign =
                |_| failed(format!("cannot sign with the Secret {authority_name}; delete it and its ConfigMap"));
            let mut secret = secret_of(&certificate::issue(&all, &decode(&authority, "tls.key")).map_err(foreign)?);
            secret["data"]["ca.crt"] = encode(&ca);
            secret["metadata"]["annotations"][NAMES] = listed.as_str().into();
            Ok(secret)
        })?;
        if tls["metadata"]["annotations"][NAMES] != listed || decode(&tls, "ca.crt") != ca {
            return Err(failed(format!(
                "the Secret {name} has other names or another authority; delete it, and sync again"
            )));
        }
        let published = self.read_or_create("ConfigMap", authority_name, || Ok(json!({ "data": { "ca.crt": ca } })))?;
        if published["data"]["ca.crt"] != ca {
            return Err(failed(format!(
                "the ConfigMap {authority_name} has another authority; delete it, and sync again"
            )));
        }
        Ok(())
    }

    /// A new object has no label of the release, because Argo CD would take it for its own and prune it.
    fn read_or_create(
        &self,
        kind: &str,
        name: &str,
        make: impl FnOnce() -> Result<Value, Failure>,
    ) -> Result<Value, Failure> {
        let path = format!("{}/{}s", self.path, kind.to_lowercase());
        match self.api.get(&format!("{path}/{name}"), &[], Detail::Whole) {
            Err(ApiError::NotFound(_)) => {}
            Ok(found) if would_be_pruned(&found) => {
                return Err(failed(format!(
                    "Argo CD would prune the {kind} {name}; annotate it with {OPTIONS}=Prune=false"
                )));
            }
            found => return found.map_err(failed),
        }
        let mut object = make()?;
        object["apiVersion"] = "v1".into();
        object["kind"] = kind.into();
        object["metadata"]["name"] = name.into();
        self.api.post(&path, &object).map_err(failed)?;
        writeln!(stdout(), "Created the {kind} {name}.")?;
        Ok(object)
    }
}

/// Tells whether Argo CD has applied an object from an earlier rendering, which the present one lacks.
fn would_be_pruned(object: &Value) -> bool {
    let annotation = |name: &str| object["metadata"]["annotations"][name].as_str().unwrap_or_default();
    !annotation("argocd.argoproj.io/tracking-id").is_empty() && !annotation(OPTIONS).contains("Prune=false")
}

fn secret_of(pair: &certificate::Pair) -> Value {
    json!({ "type": "kubernetes.io/tls", "data": { "tls.crt": encode(&pair.cert), "tls.key": encode(&pair.key) } })
}

fn encode(text: &str) -> Value {
    BASE64.encode(text.as_bytes()).into()
}

fn decode(secret: &Value, key: &str) -> String {
    let bytes = BASE64.decode(secret["data"][key].as_str().unwrap_or_default().as_bytes());
    String::from_utf8(bytes.unwrap_or_default()).unwrap_or_default()
}

fn failed(why: impl ToString) -> Failure {
    Failure::NotDone(why.to_string())
}

/// The annotation in which the chart, too, lists the names of a certificate.
const NAMES: &str = "logmesh.io/names";
const OPTIONS: &str = "argocd.argoproj.io/sync-options";
