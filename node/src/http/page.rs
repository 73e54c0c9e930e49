//! The page: serves the web interface in `node/web`, which is part of the binary. Its files are the same on every node of
//! a release. All data on the page comes from the routes that other clients use, too.

use std::collections::BTreeMap;
use std::io::Write;
use std::sync::LazyLock;

use axum::extract::{Path, RawQuery};
use axum::http::header::{
    ACCEPT_ENCODING, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_SECURITY_POLICY, CONTENT_TYPE, REFERRER_POLICY, VARY,
    X_CONTENT_TYPE_OPTIONS,
};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Redirect, Response};
use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use logmesh_query::time_of_address;

use super::refusal::Refused;

/// The routes in [`PATHS`].
pub(super) async fn index(headers: HeaderMap) -> Response {
    let security = [
        (CONTENT_SECURITY_POLICY, POLICY),
        (REFERRER_POLICY, "no-referrer"),
        // Browsers ask for the index each time, because it names the current files.
        (CACHE_CONTROL, "no-cache"),
    ];
    (security, PAGE.index.respond(&headers)).into_response()
}

/// `/line/{address}`. The target is relative, because a proxy may serve the page under a prefix.
pub(super) async fn line(Path(address): Path<String>, RawQuery(query): RawQuery) -> Result<Redirect, Refused> {
    time_of_address(&address)?;
    let others = form_urlencoded::parse(query.as_deref().unwrap_or_default().as_bytes());
    let query =
        form_urlencoded::Serializer::new(String::new()).append_pair("line", &address).extend_pairs(others).finish();
    Ok(Redirect::to(&format!("../?{query}")))
}

/// `/assets/{name}`
pub(super) async fn asset(Path(name): Path<String>, headers: HeaderMap) -> Result<Response, Refused> {
    let Some(file) = PAGE.assets.get(&name) else {
        let message = "there is no such file; reload the page, because this node may have another version";
        return Err(Refused::new(StatusCode::NOT_FOUND, message));
    };
    Ok(([(CACHE_CONTROL, "public, max-age=31536000, immutable")], file.respond(&headers)).into_response())
}

/// Gives the files that a page of the manual loads their present names.
pub(super) fn with_assets(html: &str) -> String {
    PAGE.names
        .iter()
        .fold(html.to_owned(), |html, (name, unique)| html.replace(&format!("/{name}\""), &format!("/{unique}\"")))
}

/// All files, ready to be sent.
struct Page {
    index: File,
    /// The files that the index refers to. Their names contain the hash of their content.
    assets: BTreeMap<String, File>,
    /// The plain and the unique name of each.
    names: Vec<(&'static str, String)>,
}

impl Page {
    fn build() -> Self {
        let (mut assets, mut names) = (BTreeMap::new(), Vec::new());
        for (name, content) in FILES {
            let file = File::new(name, content, &names);
            let (stem, extension) = name.rsplit_once('.').expect("each file has an extension");
            let hash = blake3::hash(&file.plain).to_hex();
            let unique = format!("{stem}-{}.{extension}", &hash[..HASH_DIGITS]);
            names.push((*name, unique.clone()));
            assets.insert(unique, file);
        }
        Self { index: File::new("index.html", include_bytes!("../../web/index.html"), &names), assets, names }
    }
}

struct File {
    kind: &'static str,
    plain: Bytes,
    /// The content compressed with gzip; none if that does not help.
    gzip: Option<Bytes>,
}

impl File {
    /// Replaces the names of other files in `content`, and compresses it.
    fn new(name: &str, content: &'static [u8], names: &[(&str, String)]) -> Self {
        let (kind, refers) = match name.rsplit_once('.').map(|(_, extension)| extension) {
            Some("html") => ("text/html; charset=utf-8", true),
            Some("css") => ("text/css; charset=utf-8", true),
            Some("js") => ("text/javascript; charset=utf-8", false),
            Some("svg") => ("image/svg+xml", false),
            Some("woff2") => return Self { kind: "font/woff2", plain: Bytes::from_static(content), gzip: None },
            _ => ("text/plain; charset=utf-8", false),
        };
        let plain = if refers { with_unique_names(content, names) } else { Bytes::from_static(content) };
        let mut gzip = GzEncoder::new(Vec::new(), Compression::best());
        gzip.write_all(&plain).expect("writing to memory succeeds");
        let gzip = gzip.finish().expect("writing to memory succeeds");
        Self { kind, plain, gzip: Some(gzip.into()) }
    }

    fn respond(&self, headers: &HeaderMap) -> Response {
        let accepted = headers.get_all(ACCEPT_ENCODING).iter().filter_map(|value| value.to_str().ok());
        let takes_gzip = accepted.flat_map(|value| value.split(',')).any(|coding| coding.trim() == "gzip");
        let fixed = [(CONTENT_TYPE, self.kind), (X_CONTENT_TYPE_OPTIONS, "nosniff"), (VARY, "accept-encoding")];
        match &self.gzip {
            Some(gzip) if takes_gzip => (fixed, [(CONTENT_ENCODING, "gzip")], gzip.clone()).into_response(),
            _ => (fixed, self.plain.clone()).into_response(),
        }
    }
}

fn with_unique_names(content: &[u8], names: &[(&str, String)]) -> Bytes {
    let text = std::str::from_utf8(content).expect("the files of the page are UTF-8").to_owned();
    names.iter().fold(text, |text, (name, unique)| text.replace(name, unique)).into()
}

static PAGE: LazyLock<Page> = LazyLock::new(Page::build);

/// The paths at which the page opens. Links on other sites may lead to them.
pub(super) const PATHS: &[&str] = &["/", "/alerts", "/costs", "/dashboards", "/experiments", "/manual", "/mesh"];
/// The path of the addresses of lines. Links on other sites may lead to them, too.
pub(super) const LINES: &str = "/line/";
/// The path of all other files.
pub(super) const ASSETS: &str = "/assets/";

/// Allows nothing but the page's own files and requests to this node.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; font-src 'self'; img-src 'self'; \
                      connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

/// The files of the page. Each refers only to files before it. `make web` builds the last four.
const FILES: &[(&str, &[u8])] = &[
    ("icon.svg", include_bytes!("../../web/icon.svg")),
    ("inter-400.woff2", include_bytes!("../../web/fonts/inter-400.woff2")),
    ("inter-500.woff2", include_bytes!("../../web/fonts/inter-500.woff2")),
    ("jetbrains-mono-400.woff2", include_bytes!("../../web/fonts/jetbrains-mono-400.woff2")),
    ("jetbrains-mono-500.woff2", include_bytes!("../../web/fonts/jetbrains-mono-500.woff2")),
    ("manual.js", include_bytes!("../../web/manual.js")),
    ("licences.txt", include_bytes!("../../web/built/licences.txt")),
    ("manual.css", include_bytes!("../../web/built/manual.css")),
    ("page.css", include_bytes!("../../web/built/page.css")),
    ("page.js", include_bytes!("../../web/built/page.js")),
];

/// Digits of the hash in a file's name.
const HASH_DIGITS: usize = 12;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_index_names_only_files_that_exist() {
        let index = String::from_utf8(PAGE.index.plain.to_vec()).unwrap();
        let named: Vec<&str> =
            index.split("assets/").skip(1).filter_map(|rest| rest.split_once('"')).map(|(name, _)| name).collect();
        assert!(named.len() >= 3, "{named:?}");
        for name in named {
            assert!(PAGE.assets.contains_key(name), "{name} is not served");
        }
        let (_, css) = PAGE.assets.iter().find(|(name, _)| name.ends_with(".css")).unwrap();
        assert!(!String::from_utf8_lossy(&css.plain).contains("/inter-400.woff2"), "fonts have unique names");
    }

    #[test]
    fn the_page_is_small() {
        let loaded = PAGE.assets.iter().filter(|(name, _)| !name.starts_with("manual-"));
        let sent: usize = loaded.map(|(_, file)| file.gzip.as_ref().unwrap_or(&file.plain).len()).sum();
        assert!(sent < 285_000, "the page has {sent} compressed bytes");
    }
}
