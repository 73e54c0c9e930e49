//! A query that needs the exact value of one field.

use std::sync::Arc;

use logmesh_base::rows::{LineNeed, Need, Shorten, Syntax, Value, ValueNeed, ValueReader, ValueUse};

pub(super) struct OneField {
    key: &'static str,
    need: ValueNeed,
}

#[derive(Debug)]
struct NoClasses;

impl OneField {
    pub(super) fn new(key: &'static str) -> Self {
        let (tested, reader) = (ValueUse::Text, Arc::new(NoClasses));
        Self { key, need: ValueNeed { label: 0, tested, key: None, sample: None, is_plain_sample: false, reader } }
    }
}

impl Shorten for OneField {
    fn lines(&self, _: Syntax) -> Option<LineNeed> {
        Some(LineNeed { values_max: usize::MAX, has_hidden_fields: false, skips_malformed: true })
    }

    fn field(&self, _: Syntax, path: &[&[u8]]) -> Need<'_> {
        if path == [self.key.as_bytes()] { Need::Value(&self.need) } else { Need::Nothing }
    }
}

impl ValueReader for NoClasses {
    fn class(&self, _: Value<'_>) -> Option<u64> {
        None
    }

    fn sample(&self, _: Value<'_>) -> Option<f64> {
        None
    }
}
