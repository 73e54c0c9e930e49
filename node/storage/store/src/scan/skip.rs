//! Decides from the index of an extent which of its blocks a scan need not read.

use logmesh_base::condition::Condition;
use logmesh_base::rows::{LinePattern, LineTest};
use logmesh_blocks::{Index, Indexed, Probe};

use crate::catalog::Listed;
use crate::db::View;
use crate::index::IndexReader;
use crate::scan::ScanRequest;
use crate::scan::plan::Chosen;

/// The conditions of a scan, compiled for indexes.
#[derive(Default)]
pub(crate) struct Skipper {
    /// The line tests.
    text: Option<Probe>,
    /// The condition of the request.
    fields: Option<Probe>,
}

/// The decision whether a scan reads a block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Read,
    /// It skips the block, because no line passes the line tests.
    LacksText,
    /// It skips the block, because no entry meets the condition.
    LacksFields,
}

impl Skipper {
    /// Compiles the line tests and the condition of a request.
    pub(crate) fn new(request: &ScanRequest<'_>) -> Self {
        if !request.uses_filters {
            return Self::default();
        }
        let text = Condition::all(request.tests.iter().filter(|test| !test.negative).map(condition_of));
        Self { text: Probe::new(&text), fields: request.condition.and_then(Probe::new) }
    }

    /// Whether no index can exclude a block.
    pub(crate) fn is_empty(&self) -> bool {
        self.text.is_none() && self.fields.is_none()
    }

    /// Returns the verdict for each of these blocks of an extent. Without a readable index, a block is read.
    pub(crate) fn verdicts(&self, view: &View<'_>, chosen: &Chosen, blocks: &[usize]) -> Vec<Verdict> {
        let header = &chosen.listed.filed.header;
        let has_label = |at: usize, name: &str, wanted: Option<&str>| {
            let block = &header.blocks[at];
            let mut values = chosen.matching(block).flatten().filter_map(|labels| labels.value(name));
            chosen.listed.directories[block.tenant as usize].may_have_label(name)
                && values.any(|value| wanted.is_none_or(|wanted| value.eq_ignore_ascii_case(wanted)))
        };
        let reader = IndexReader::new(view, &chosen.listed, &has_label);
        reader.head().map_or_else(|| vec![Verdict::Read; blocks.len()], |head| self.ask_index(&head, &reader, blocks))
    }

    /// Whether the scan searches for an id.
    pub(crate) fn has_id(&self) -> bool {
        [&self.text, &self.fields].into_iter().flatten().any(Probe::has_id)
    }

    /// If the scan searches for an id that a tenant lacks in an extent, returns the verdicts for its blocks. This spares such
    /// a search the work for each stream of the extent.
    pub(crate) fn without_id(&self, view: &View<'_>, listed: &Listed, tenant: usize) -> Option<Vec<Verdict>> {
        if !self.has_id() {
            return None;
        }
        let blocks = listed.filed.header.blocks.iter().enumerate();
        let blocks = Vec::from_iter(blocks.filter_map(|(at, block)| (block.tenant as usize == tenant).then_some(at)));
        let has_label = |_: usize, name: &str, _: Option<&str>| listed.directories[tenant].may_have_label(name);
        let reader = IndexReader::new(view, listed, &has_label);
        Some(self.ask_index(&*reader.head()?, &reader, &blocks)).filter(|verdicts| !verdicts.contains(&Verdict::Read))
    }

    /// Returns the verdict for each of these blocks.
    pub(crate) fn ask_index(&self, index: &Index, reader: &dyn Indexed, blocks: &[usize]) -> Vec<Verdict> {
        let mut verdicts = vec![Verdict::Read; blocks.len()];
        for (probe, skipped) in [(&self.text, Verdict::LacksText), (&self.fields, Verdict::LacksFields)] {
            let Some(mut candidates) = probe.as_ref().map(|probe| probe.candidates(index, reader)) else { continue };
            for (verdict, at) in verdicts.iter_mut().zip(blocks) {
                if *verdict == Verdict::Read && !candidates.includes(*at) {
                    *verdict = skipped;
                }
            }
        }
        verdicts
    }
}

fn condition_of(test: &LineTest<'_>) -> Condition {
    let of_pattern = |pattern: &LinePattern<'_>| match pattern.escape {
        Some(escape) => escape.condition.clone(),
        None if pattern.literals.is_empty() => Condition::ALWAYS,
        None => Condition::any(pattern.literals.iter().map(|literal| Condition::Text(literal.text.clone()))),
    };
    Condition::any(test.patterns.iter().map(of_pattern))
}
