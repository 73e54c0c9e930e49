//! Parses as much of Markdown as the documents use: headings, links, code spans and fenced blocks.

use std::path::Path;

/// A Markdown file.
pub(super) struct Document {
    /// The path from the root of the repository.
    pub(super) path: String,
    /// The code spans, without their backticks.
    pub(super) spans: Vec<String>,
    pub(super) blocks: Vec<Block>,
    headings: Vec<Heading>,
    /// The text outside of blocks and spans.
    prose: String,
}

/// A fenced block.
pub(super) struct Block {
    pub(super) language: String,
    pub(super) text: String,
}

struct Heading {
    level: usize,
    title: String,
    /// Whether text or a subsection follows.
    has_content: bool,
}

impl Document {
    pub(super) fn parse(path: &str, text: &str) -> Self {
        let (mut headings, mut blocks, mut outside) = (Vec::<Heading>::new(), Vec::new(), String::new());
        let mut lines = text.lines();
        while let Some(line) = lines.next() {
            let heading = Heading::parse(line);
            if let Some(last) = headings.last_mut() {
                last.has_content |= heading.as_ref().map_or(!line.trim().is_empty(), |next| next.level > last.level);
            }
            headings.extend(heading);
            if let Some(language) = line.trim().strip_prefix(FENCE) {
                let inside: Vec<&str> = lines.by_ref().take_while(|line| line.trim() != FENCE).collect();
                blocks.push(Block { language: language.to_owned(), text: inside.join("\n") });
            } else {
                outside += &format!("{line} ");
            }
        }
        let spans = outside.split('`').skip(1).step_by(2).map(str::to_owned).collect();
        let prose = outside.split('`').step_by(2).collect();
        Self { path: path.to_owned(), spans, blocks, headings, prose }
    }

    /// Returns the directory from which relative links start.
    pub(super) fn directory(&self) -> &Path {
        Path::new(&self.path).parent().expect("a file has a directory")
    }

    /// Returns the titles of the sections that have neither text nor subsections.
    pub(super) fn empty_sections(&self) -> impl Iterator<Item = &str> {
        self.headings.iter().filter(|heading| !heading.has_content).map(|heading| heading.title.as_str())
    }

    /// Returns the targets of all links and pictures.
    pub(super) fn links(&self) -> Vec<&str> {
        self.prose.split("](").skip(1).filter_map(|rest| Some(rest.split_once(')')?.0)).collect()
    }

    pub(super) fn has_anchor(&self, anchor: &str) -> bool {
        self.headings.iter().any(|heading| heading.anchor() == anchor)
    }
}

impl Heading {
    fn parse(line: &str) -> Option<Self> {
        let rest = line.strip_prefix('#')?.trim_start_matches('#');
        let title = rest.strip_prefix(' ')?.trim().to_owned();
        Some(Self { level: line.len() - rest.len(), title, has_content: false })
    }

    /// Returns the anchor that GitHub gives the heading.
    fn anchor(&self) -> String {
        let joined = self.title.to_lowercase().replace(' ', "-");
        joined.chars().filter(|letter| letter.is_alphanumeric() || "-_".contains(*letter)).collect()
    }
}

const FENCE: &str = "```";
