//! The amounts of records. A record has a code, which is the amount itself if that is small, and otherwise an index.

use super::record::CODE_BITS;
use super::{Kept, Lines, Value};
use crate::ast::RangeOp;
use crate::summary::Summary;

/// The amounts that some records refer to.
///
/// A code below [`LISTED`] is a number of lines, the length of a single line, or the index of a single sample, depending
/// on what the aggregation keeps. Other codes are [`LISTED`] plus the index of lines or of a summary.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Amounts {
    lines: Vec<Lines>,
    samples: Vec<(i64, f64)>,
    summaries: Vec<Option<Summary>>,
    heap_bytes: usize,
}

impl Amounts {
    /// Returns the code of a number of lines.
    #[inline(always)]
    pub(crate) fn put_lines(&mut self, kept: Kept, lines: Lines) -> u32 {
        match kept {
            Kept::Count if lines.count < u64::from(LISTED) => lines.count as u32,
            Kept::Bytes if lines.count == 1 && lines.bytes < u64::from(LISTED) => lines.bytes as u32,
            Kept::Count | Kept::Bytes | Kept::Sample(_) => LISTED + push(&mut self.lines, lines),
        }
    }

    /// Returns the code of a sample.
    #[inline]
    pub(crate) fn put_sample(&mut self, time: i64, value: f64) -> u32 {
        push(&mut self.samples, (time, value))
    }

    /// Returns the code of a summary.
    pub(super) fn put_summary(&mut self, summary: Option<Summary>) -> u32 {
        self.heap_bytes += summary.heap_bytes();
        LISTED + push(&mut self.summaries, summary)
    }

    #[inline(always)]
    pub(super) fn lines(&self, kept: Kept, code: u32) -> Lines {
        match code.checked_sub(LISTED) {
            Some(at) => self.lines[at as usize],
            None if kept == Kept::Bytes => Lines { count: 1, bytes: code.into() },
            None => u64::from(code).into(),
        }
    }

    /// Returns a copy of a summary.
    #[inline]
    pub(super) fn summary(&self, op: RangeOp, code: u32) -> Option<Summary> {
        match code.checked_sub(LISTED) {
            Some(at) => self.summaries[at as usize].clone(),
            None => Summary::new(op, self.samples[code as usize].0, self.samples[code as usize].1),
        }
    }

    /// Takes an amount out of `other`, and returns its new code.
    #[inline(always)]
    pub(super) fn adopt(&mut self, kept: Kept, other: &mut Self, code: u32) -> u32 {
        match (kept, code.checked_sub(LISTED)) {
            (Kept::Count | Kept::Bytes, None) => code,
            (Kept::Count | Kept::Bytes, Some(at)) => LISTED + push(&mut self.lines, other.lines[at as usize]),
            (Kept::Sample(_), None) => push(&mut self.samples, other.samples[code as usize]),
            (Kept::Sample(_), Some(at)) => self.put_summary(other.summaries[at as usize].take()),
        }
    }

    /// Takes an amount out of `other`, and adds it to the one with the code `own`. Returns the code of the sum.
    #[inline(always)]
    pub(super) fn add(&mut self, kept: Kept, own: u32, other: &mut Self, code: u32) -> u32 {
        match kept {
            Kept::Count if own + code < LISTED => own + code,
            Kept::Count | Kept::Bytes => self.add_lines(kept, own, other.lines(kept, code)),
            Kept::Sample(op) => self.add_samples(op, own, other, code),
        }
    }

    /// Changes the summary with this code, and returns its new code.
    #[inline]
    pub(super) fn change(&mut self, op: RangeOp, code: u32, change: impl FnOnce(&mut Summary)) -> u32 {
        let code = if code < LISTED { self.put_summary(self.summary(op, code)) } else { code };
        if let Some(summary) = &mut self.summaries[(code - LISTED) as usize] {
            let before = summary.heap_bytes();
            change(summary);
            self.heap_bytes = (self.heap_bytes + summary.heap_bytes()).saturating_sub(before);
        }
        code
    }

    /// Returns the approximate memory in use.
    pub(super) fn size_bytes(&self) -> usize {
        size_of_val(&self.lines[..])
            + size_of_val(&self.samples[..])
            + size_of_val(&self.summaries[..])
            + self.heap_bytes
    }

    /// Returns the part of [`Amounts::size_bytes`] that belongs to one code.
    #[inline]
    pub(super) fn size_bytes_of(&self, kept: Kept, code: u32) -> usize {
        match (kept, code.checked_sub(LISTED)) {
            (Kept::Count | Kept::Bytes, None) => 0,
            (Kept::Count | Kept::Bytes, Some(_)) => size_of::<Lines>(),
            (Kept::Sample(_), None) => size_of::<(i64, f64)>(),
            (Kept::Sample(_), Some(at)) => size_of::<Option<Summary>>() + self.summaries[at as usize].heap_bytes(),
        }
    }

    /// Frees memory by combining equal samples.
    pub(super) fn shrink(&mut self) {
        self.summaries.iter_mut().for_each(Value::shrink);
        self.heap_bytes = self.summaries.iter().map(Value::heap_bytes).sum();
    }

    pub(super) fn clear(&mut self) {
        self.lines.clear();
        self.samples.clear();
        self.summaries.clear();
        self.heap_bytes = 0;
    }

    #[inline]
    fn add_lines(&mut self, kept: Kept, own: u32, mut lines: Lines) -> u32 {
        if let Some(at) = own.checked_sub(LISTED) {
            self.lines[at as usize].merge(lines);
            return own;
        }
        lines.merge(self.lines(kept, own));
        self.put_lines(kept, lines)
    }

    #[inline(never)]
    fn add_samples(&mut self, op: RangeOp, own: u32, other: &mut Self, code: u32) -> u32 {
        self.change(op, own, |summary| match code.checked_sub(LISTED) {
            Some(at) => other.summaries[at as usize].take().into_iter().for_each(|more| summary.merge(more)),
            None => summary.add(other.samples[code as usize].0, other.samples[code as usize].1),
        })
    }
}

/// Appends an amount, and returns its index.
#[inline(always)]
fn push<T>(list: &mut Vec<T>, amount: T) -> u32 {
    assert!(list.len() < LISTED as usize, "the memory for groups limits the records of a shard");
    list.push(amount);
    list.len() as u32 - 1
}

/// The code of the first lines or summary in the lists.
const LISTED: u32 = 1 << (CODE_BITS - 1);
