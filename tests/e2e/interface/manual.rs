//! Follows every link from the product into the manual that a node serves, and every link within it.

use std::collections::{BTreeMap, BTreeSet};

use logmesh_api::manual::{PATH, Topic};
use regex::Regex;

use super::references::pages_of_commands;
use crate::harness::{Client, Mesh, Weight};

#[test]
fn every_link_into_the_manual_and_within_it_works() {
    let _turn = Weight::Heavy.turn();
    let mesh = Mesh::start(1, &[("LOGMESH_HTTP_AUTH", "tokens")]);
    let client = mesh.client(0).without_token();
    let mut links = Vec::from_iter(Topic::ALL.iter().map(|topic| (format!("{topic:?}"), topic.url(""))));
    for (command, page) in pages_of_commands() {
        assert!(!page.is_empty() || command == "logmesh", "the help of {command} names no page");
        links.push((command, format!("{PATH}{page}")));
    }
    let script = all(r#"src="(assets/page[^"]*)""#, &text(&client, "the test", "/")).remove(0);
    let of_page = all(r#""(manual/[\w/#-]*)""#, &text(&client, "the page", &format!("/{script}")));
    assert!(of_page.len() >= 3, "{of_page:?}");
    links.extend(of_page.iter().map(|link| ("the page".to_owned(), format!("/{link}"))));

    let mut anchors = BTreeMap::new();
    while let Some((from, link)) = links.pop() {
        let (path, anchor) = link.split_once('#').unwrap_or((&link, ""));
        let known = anchors.entry(path.to_owned()).or_insert_with(|| {
            let html = text(&client, &from, path);
            let targets =
                if path.starts_with(PATH) { all(r#"<\w+ [^<>]*(?:href|src)="([^":]*)""#, &html) } else { Vec::new() };
            links.extend(targets.iter().map(|target| (path.to_owned(), resolve(path, target))));
            BTreeSet::from_iter(all(r#"<h\d id="([^"]*)""#, &html))
        });
        assert!(anchor.is_empty() || known.contains(anchor), "{from} links to the missing section {link}");
    }
    assert!(anchors.len() > 70, "only {} files were found", anchors.len());
}

#[test]
fn a_search_and_an_outdated_link_lead_to_the_page() {
    let _turn = Weight::Light.turn();
    let mesh = Mesh::start(1, &[]);
    for (path, status) in [("/manual?q=backup", 200), ("/manual/?q=backups%3Cb%3E", 200), ("/manual/a-backup", 404)] {
        let reply = mesh.client(0).get(path).unwrap();
        let html = String::from_utf8(reply.body).unwrap();
        let hits = html.split_once(r#"class="hits""#).and_then(|(_, rest)| rest.split("</ol>").next());
        assert_eq!(reply.status, status, "{path}");
        assert!(hits.is_some_and(|hits| hits.contains("./guides/backup")) && !html.contains("<b>"), "{path}: {html}");
    }
}

fn text(client: &Client, from: &str, path: &str) -> String {
    let reply = client.get(path).unwrap();
    assert_eq!(reply.status, 200, "{from} links to {path}");
    String::from_utf8_lossy(&reply.body).into_owned()
}

fn all(pattern: &str, text: &str) -> Vec<String> {
    Regex::new(pattern).unwrap().captures_iter(text).map(|found| found[1].to_owned()).collect()
}

/// Resolves a relative link as a browser does.
fn resolve(path: &str, target: &str) -> String {
    if target.starts_with('#') {
        return format!("{path}{target}");
    }
    let mut names = Vec::from_iter(path.split('/'));
    names.pop();
    for name in target.split('/').filter(|name| *name != ".") {
        if name == ".." {
            assert!(names.pop().is_some() && !names.is_empty(), "{target} on {path} would leave the prefix of a proxy");
        } else {
            names.push(name);
        }
    }
    names.join("/")
}
