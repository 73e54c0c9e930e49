//! The files in the binary, and their addresses.

use std::borrow::Cow;

/// A file of the repository.
#[derive(Clone, Copy, Debug)]
pub(crate) struct File {
    /// The path from the root of the repository.
    path: &'static str,
    pub(crate) bytes: &'static [u8],
}

impl File {
    pub(crate) fn all() -> impl Iterator<Item = Self> {
        FILES.iter().map(|&(path, bytes)| Self { path, bytes })
    }

    pub(crate) fn at(address: &str) -> Option<Self> {
        Self::all().find(|file| file.address() == address)
    }

    pub(crate) fn index() -> Self {
        Self::at("").expect("the manual has an index")
    }

    pub(crate) fn address(&self) -> String {
        match self.path.strip_prefix(MANUAL).and_then(|page| page.strip_suffix(".md")) {
            Some("README") => String::new(),
            Some(page) => page.to_owned(),
            None => format!("{OTHERS}{}", self.path),
        }
    }

    pub(crate) fn picture_type(&self) -> Option<&'static str> {
        PICTURES.iter().find(|(extension, _)| self.path.ends_with(extension)).map(|(_, kind)| *kind)
    }

    /// Returns the text. A file that is not Markdown becomes a title and a block of code.
    pub(crate) fn markdown(&self) -> Cow<'static, str> {
        let text = String::from_utf8_lossy(self.bytes);
        if self.path.ends_with(".md") {
            return text;
        }
        format!("# `{}`\n\n~~~~~~\n{}\n~~~~~~\n", self.path, text.trim_end()).into()
    }

    /// Returns the address and the anchor to which a relative link in this file leads, if the binary has its target.
    pub(crate) fn resolve(&self, link: &str) -> Option<String> {
        let (relative, anchor) = link.split_at(link.find('#').unwrap_or(link.len()));
        if relative.is_empty() {
            return Some(self.address() + anchor);
        }
        let mut names = Vec::from_iter(self.path.split('/'));
        names.pop();
        for name in relative.split('/') {
            match name {
                ".." => _ = names.pop()?,
                "." => {}
                name => names.push(name),
            }
        }
        let path = names.join("/");
        Some(Self::all().find(|file| file.path == path)?.address() + anchor)
    }
}

const FILES: &[(&str, &[u8])] = include!(concat!(env!("OUT_DIR"), "/files.rs"));
const MANUAL: &str = "deploy/manual/";
/// The beginning of the addresses of all other files.
pub(crate) const OTHERS: &str = "files/";
const PICTURES: [(&str, &str); 3] = [(".webp", "image/webp"), (".png", "image/png"), (".svg", "image/svg+xml")];
