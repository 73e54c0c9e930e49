//! Puts the header and the list of pages around a page or the results of a search.

use crate::files::File;
use crate::markdown::{Section, sections};
use crate::search::Hit;

/// The parts of the layout that depend on the request.
pub(crate) struct Frame<'a> {
    /// The address from which links must work. It may be any text.
    pub(crate) address: &'a str,
    /// The text of the search field.
    pub(crate) question: &'a str,
}

impl Frame<'_> {
    /// Returns the relative link to an address.
    pub(crate) fn link(&self, address: &str) -> String {
        match self.address.matches('/').count() {
            0 => format!("./{address}"),
            depth => "../".repeat(depth) + address,
        }
    }

    pub(crate) fn page(&self, sections: &[Section], body: &str) -> String {
        let item =
            |section: &Section| format!("<li><a href=\"#{}\">{}</a></li>", section.anchor, escape(&section.heading));
        let items: String = sections.iter().filter(|section| section.level == 2).map(item).collect();
        let outline = if items.is_empty() {
            items
        } else {
            format!("<aside aria-label=\"On this page\"><ul>{items}</ul></aside>")
        };
        self.document(sections.first().map_or("", |section| &section.heading), body, &outline)
    }

    pub(crate) fn results(&self, title: &str, hits: &[Hit]) -> String {
        let item = |Hit { entry, excerpt }: &Hit| {
            let word = |&(word, is_found): &(&str, bool)| match is_found {
                true => format!("<mark>{}</mark> ", escape(word)),
                false => escape(word) + " ",
            };
            let name = if entry.heading.is_empty() {
                entry.title.clone()
            } else {
                format!("{} › {}", entry.title, entry.heading)
            };
            let excerpt: String = excerpt.iter().map(word).collect();
            format!("<li><a href=\"{}\">{}</a><p>{excerpt}</p></li>", self.link(&entry.address), escape(&name))
        };
        let list = match hits {
            [] => format!(
                "<p>No page has these words. Try others, or the <a href=\"{}\">list of pages</a>.</p>",
                self.link("")
            ),
            _ => format!("<ol class=\"hits\">{}</ol>", hits.iter().map(item).collect::<String>()),
        };
        self.document(title, &format!("<h1>{}</h1>{list}", escape(title)), "")
    }

    fn document(&self, title: &str, body: &str, outline: &str) -> String {
        let (root, title, question, pages) = (self.link(""), escape(title), escape(self.question), self.pages());
        format!(
            r#"<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta name="color-scheme" content="light dark">
<title>{title} · Logmesh</title>
<link rel="icon" href="{root}../assets/icon.svg">
<link rel="stylesheet" href="{root}../assets/manual.css">
<script src="{root}../assets/manual.js"></script>
</head>
<body>
<header>
<a class="brand" href="{root}../">Logmesh</a>
<a href="{root}">Manual {VERSION}</a>
<form action="{root}" role="search">
<input type="search" name="q" value="{question}" placeholder="Search the manual" aria-label="Search the manual">
</form>
</header>
<main>{body}</main>
{outline}
<nav aria-label="Pages">{pages}</nav>
</body>
</html>
"#
        )
    }

    /// Lists the pages as the index does.
    fn pages(&self) -> String {
        let (index, mut html) = (File::index(), String::new());
        for Section { level, heading, rows, .. } in sections(&index.markdown()).into_iter().skip(1) {
            html += &format!("<h{level}>{}</h{level}>", escape(&heading));
            let items = rows.iter().filter_map(|row| {
                let address = index.resolve(&row.target)?;
                let current = if address == self.address { " aria-current=\"page\"" } else { "" };
                Some(format!("<li><a href=\"{}\"{current}>{}</a></li>", self.link(&address), escape(&row.title)))
            });
            html += &format!("<ul>{}</ul>", items.collect::<String>());
        }
        html
    }
}

fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}

const VERSION: &str = env!("CARGO_PKG_VERSION");
