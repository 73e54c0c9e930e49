//! The manual that each node serves: the pages of `deploy/manual` as HTML, and a search. It does no I/O.
//!
//! All addresses are relative to the manual's root, and all links are relative, because a proxy may add a prefix.

mod files;
mod layout;
mod markdown;
mod search;

use self::files::File;
use self::layout::Frame;

/// The content at an address.
#[derive(Debug)]
pub enum Content {
    /// A whole document of HTML. It refers to the files of the page by their plain names, such as `assets/manual.css`.
    Page(String),
    /// A picture with its media type.
    Picture(&'static str, &'static [u8]),
}

/// Returns the content at an address such as `guides/backup`. The index has the empty one.
pub fn content(address: &str) -> Option<Content> {
    let file = File::at(address)?;
    if let Some(kind) = file.picture_type() {
        return Some(Content::Picture(kind, file.bytes));
    }
    let text = file.markdown();
    let (sections, frame) = (markdown::sections(&text), Frame { address, question: "" });
    let body = markdown::to_html(&text, |target| Some(frame.link(&file.resolve(target)?)));
    Some(Content::Page(frame.page(&sections, &body)))
}

/// Returns a page with the sections that best answer a question. Links work from `address`.
pub fn search(address: &str, question: &str) -> String {
    let question = &question[..question.floor_char_boundary(QUESTION_BYTES_MAX)];
    Frame { address, question }.results(&search::find(question))
}

/// Maximum length of a question. The rest is ignored.
const QUESTION_BYTES_MAX: usize = 200;

#[cfg(test)]
mod tests {
    use super::*;

    fn page(address: &str) -> String {
        match content(address) {
            Some(Content::Page(html)) => html,
            other => panic!("{address}: {other:?}"),
        }
    }

    #[test]
    fn pages_and_their_files_have_one_address_each() {
        assert!(page("").contains(r#"href="./guides/backup""#));
        assert!(page("guides/backup").contains(r#"href="../guides/backup" aria-current="page""#));
        assert!(page("files/deploy/logmesh.toml").contains("[mesh]"));
        assert!(matches!(content("files/deploy/pictures/page.webp"), Some(Content::Picture("image/webp", _))));
        for missing in
            ["guides", "guides/backup/", "../Cargo.toml", "files/Cargo.toml", "files/deploy/manual/README.md"]
        {
            assert!(content(missing).is_none(), "{missing}");
        }
    }

    #[test]
    fn a_question_stays_text() {
        let html = search("", &format!("\"><script>backup {}", "é".repeat(100_000)));
        assert!(html.contains("&quot;&gt;&lt;script&gt;backup") && !html.contains("<script>backup"), "{html}");
        assert!(html.len() < 100_000);
    }
}
