//! Reads Markdown with pulldown-cmark. Headings get the anchors that GitHub gives them, so that the same links work in both places.

use std::collections::HashMap;

use pulldown_cmark::{Event, Options, Parser, Tag, TagEnd, html};

/// A heading, and the text up to the next one.
#[derive(Debug, Default)]
pub(crate) struct Section {
    /// 1 for the title.
    pub(crate) level: usize,
    pub(crate) heading: String,
    pub(crate) anchor: String,
    /// Without markup, with a line for each paragraph, item and row.
    pub(crate) text: String,
    pub(crate) rows: Vec<Row>,
}

/// A row of a table that begins with a link.
#[derive(Debug)]
pub(crate) struct Row {
    pub(crate) target: String,
    pub(crate) title: String,
    /// The text of the other cells.
    pub(crate) rest: String,
}

/// Splits a page at its headings. Text before the first one is left out.
pub(crate) fn sections(text: &str) -> Vec<Section> {
    let (mut sections, mut counts) = (Vec::<Section>::new(), HashMap::new());
    let mut events = parse(text);
    while let Some(event) = events.next() {
        if let Event::Start(Tag::Heading { level, .. }) = event {
            let heading = plain(events.by_ref().take_while(|event| !matches!(event, Event::End(TagEnd::Heading(_)))));
            let anchor = anchor(&heading, &mut counts);
            sections.push(Section { level: level as usize, heading, anchor, ..Section::default() });
        } else if let Some(section) = sections.last_mut() {
            if event == Event::Start(Tag::TableRow) {
                let cells = Vec::from_iter(events.by_ref().take_while(|event| *event != Event::End(TagEnd::TableRow)));
                section.rows.extend(row(&cells));
                section.text += &(plain(cells).trim_end_matches(BETWEEN_CELLS).to_owned() + "\n");
            } else {
                section.text += text_of(&event);
            }
        }
    }
    sections
}

/// Returns the HTML of a page. `resolve` translates relative links; one without a translation becomes plain text.
pub(crate) fn to_html(text: &str, resolve: impl Fn(&str) -> Option<String>) -> String {
    let (mut anchors, mut is_dropped) = (sections(text).into_iter().map(|section| section.anchor), false);
    let events = parse(text).filter_map(|mut event| {
        match &mut event {
            Event::Start(Tag::Heading { id, .. }) => *id = anchors.next().map(Into::into),
            Event::Start(Tag::Link { dest_url, .. } | Tag::Image { dest_url, .. }) if !dest_url.contains("://") => {
                let resolved = resolve(dest_url);
                is_dropped = resolved.is_none();
                *dest_url = resolved?.into();
            }
            Event::End(TagEnd::Link | TagEnd::Image) if std::mem::take(&mut is_dropped) => return None,
            Event::Html(text) | Event::InlineHtml(text) => return Some(Event::Text(text.clone())),
            _ => {}
        }
        Some(event)
    });
    let mut html = String::new();
    html::push_html(&mut html, events);
    // The policy of the pages forbids inline styles.
    let html = html.replace(" style=\"text-align: ", " class=\"");
    // Both can scroll sideways, so the keyboard must reach them.
    html.replace("<pre>", "<pre tabindex=\"0\">").replace("<table>", "<table tabindex=\"0\">")
}

fn parse(text: &str) -> Parser<'_> {
    Parser::new_ext(text, Options::ENABLE_TABLES)
}

fn row(cells: &[Event<'_>]) -> Option<Row> {
    let Event::Start(Tag::Link { dest_url, .. }) = cells.get(1)? else { return None };
    let (first, rest) = cells.split_at(cells.iter().position(|event| *event == Event::End(TagEnd::TableCell))?);
    Some(Row { target: dest_url.to_string(), title: plain(first.to_vec()), rest: plain(rest.to_vec()) })
}

fn plain<'a>(events: impl IntoIterator<Item = Event<'a>>) -> String {
    events.into_iter().fold(String::new(), |text, event| text + text_of(&event))
}

fn text_of<'a>(event: &'a Event<'_>) -> &'a str {
    match event {
        Event::Text(text) | Event::Code(text) | Event::Html(text) | Event::InlineHtml(text) => text,
        Event::SoftBreak => " ",
        Event::End(TagEnd::TableCell) => BETWEEN_CELLS,
        Event::HardBreak | Event::End(TagEnd::Paragraph | TagEnd::Item | TagEnd::TableHead) => "\n",
        _ => "",
    }
}

/// A repeated heading gets a number.
fn anchor(heading: &str, counts: &mut HashMap<String, usize>) -> String {
    let mut anchor = heading.to_lowercase().replace(' ', "-");
    anchor.retain(|letter| letter.is_alphanumeric() || "-_".contains(letter));
    match *counts.entry(anchor.clone()).and_modify(|count| *count += 1).or_default() {
        0 => anchor,
        count => format!("{anchor}-{count}"),
    }
}

const BETWEEN_CELLS: &str = " · ";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headings_get_anchors_and_unknown_targets_no_link() {
        let resolve = |target: &str| (target == "a.md").then(|| "a".to_owned());
        let html = to_html("# Is `it` gone?\n## Is it gone\n[x](a.md) [y](b.rs) [z](https://c.example) <b>", resolve);
        let expected = "<h1 id=\"is-it-gone\">Is <code>it</code> gone?</h1>\n<h2 id=\"is-it-gone-1\">Is it gone</h2>\n\
                        <p><a href=\"a\">x</a> y <a href=\"https://c.example\">z</a> &lt;b&gt;</p>\n";
        assert_eq!(html, expected);
    }
}
