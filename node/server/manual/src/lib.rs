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
    /// Such a document for an address without a page. It suggests others.
    Missing(String),
    /// The relative link to the page with the same name.
    Moved(String),
    /// A picture with its media type.
    Picture(&'static str, &'static [u8]),
}

/// Returns the content at an address such as `guides/backup`. The index has the empty one.
pub fn content(address: &str) -> Content {
    let frame = Frame { address, question: "" };
    let Some(file) = File::at(address) else { return missing(frame) };
    if let Some(kind) = file.picture_type() {
        return Content::Picture(kind, file.bytes);
    }
    let text = file.markdown();
    let body = markdown::to_html(&text, |target| Some(frame.link(&file.resolve(target)?)));
    Content::Page(frame.page(&markdown::sections(&text), &body))
}

/// Returns a page with the sections that best answer a question. Its links work from the index.
pub fn search(question: &str) -> Content {
    let question = &readable(question);
    let title = format!("Results for “{question}”");
    Content::Page(Frame { address: "", question }.results(&title, &search::find(question)))
}

/// The address may be from another release, or the path of a page in the repository.
fn missing(frame: Frame<'_>) -> Content {
    let last = frame.address.trim_end_matches('/').rsplit('/').next().unwrap_or_default();
    let name = last.trim_end_matches(".md");
    if let Some(moved) = File::all().map(|file| file.address()).find(|other| other.rsplit('/').next() == Some(name)) {
        return Content::Moved(frame.link(&moved));
    }
    let question = &readable(name);
    Content::Missing(Frame { question, ..frame }.results("This page does not exist", &search::find(question)))
}

fn readable(question: &str) -> String {
    question[..question.floor_char_boundary(QUESTION_BYTES_MAX)].replace(char::is_control, " ")
}

/// Maximum length of a question. The rest is ignored.
const QUESTION_BYTES_MAX: usize = 200;

#[cfg(test)]
mod tests {
    use super::*;

    fn page(address: &str) -> String {
        match content(address) {
            Content::Page(html) => html,
            other => panic!("{address}: {other:?}"),
        }
    }

    #[test]
    fn pages_and_their_files_have_one_address_each() {
        assert!(page("").contains(r#"href="./guides/backup""#));
        assert!(page("guides/backup").contains(r#"href="../guides/backup" aria-current="page""#));
        assert!(page("files/deploy/logmesh.toml").contains("[mesh]"));
        assert!(matches!(content("files/deploy/pictures/page.webp"), Content::Picture("image/webp", _)));
        for missing in ["guides", "../Cargo.toml", "files/Cargo.toml"] {
            assert!(matches!(content(missing), Content::Missing(_)), "{missing}");
        }
        for (other, link) in [("backup.md", "./guides/backup"), ("guides/backup/", "../../guides/backup")] {
            assert!(matches!(content(other), Content::Moved(it) if it == link), "{other}");
        }
    }

    #[test]
    fn a_question_stays_text() {
        let Content::Page(html) = search(&format!("\"><script>backup\0{}", "é".repeat(100_000))) else { panic!() };
        assert!(html.contains("&quot;&gt;&lt;script&gt;backup") && !html.contains("<script>backup"), "{html}");
        assert!(html.len() < 100_000 && !html.contains('\0'));
    }
}
