//! Parses the stages that begin with `|`: parsers, label filters, formats, `drop` and `keep`.

use logmesh_template::regexes::grouped;

use super::Parser;
use super::log::match_op;
use crate::ast::{Extraction, FormatValue, LabelFormat, LabelPick, Stage};
use crate::error::ParseError;
use crate::lexer::{Symbol, TokenKind};
use crate::paths::parse_path;
use crate::patterns::CapturePattern;
use crate::pipeline::compile_template;

/// Maximum labels that one `json` or `logfmt` stage may name.
pub(crate) const EXTRACTIONS_MAX: usize = 64;

impl Parser<'_> {
    /// Parses a stage that begins with `|`.
    pub(super) fn pipe_stage(&mut self) -> Result<Stage, ParseError> {
        self.take();
        let keyword = self.keyword_at(0);
        let stage = match keyword.as_deref() {
            // Stored queries have `| JSON != "x"` for a label.
            word if word != self.peek_word() && self.comparison_at(1) => Self::label_filter_stage,
            Some("json") => Self::json,
            Some("logfmt") => Self::logfmt,
            // `| unpack != "x"` is the stage `unpack` and a line filter, not a filter for a label named `unpack`. The
            // same applies to `decolorize`.
            Some("unpack") => return Ok(self.taken(Stage::Unpack)),
            Some("decolorize") => return Ok(self.taken(Stage::Decolorize)),
            // Any other word before a comparison operator is a label, even if it is also the name of a stage.
            Some(_) if self.comparison_at(1) => Self::label_filter_stage,
            Some("fields") => Self::fields,
            Some("pattern") => Self::pattern,
            Some("regexp") => Self::regexp,
            Some("line_format") => Self::line_format,
            Some("label_format") => Self::label_format,
            Some("drop") => return Ok(Stage::Drop(self.picks()?)),
            Some("keep") => return Ok(Stage::Keep(self.picks()?)),
            Some(_) => Self::label_filter_stage,
            None if self.peek_symbol() == Some(Symbol::ParenOpen) => Self::label_filter_stage,
            None => {
                let stages = "json, logfmt, pattern, regexp, unpack, decolorize, line_format, label_format, drop, keep";
                return Err(self.unexpected(&format!("{stages}, a label filter, or one of |=, |~, |>, !=, !~, !>")));
            }
        };
        stage(self)
    }

    fn taken(&mut self, stage: Stage) -> Stage {
        self.take();
        stage
    }

    fn label_filter_stage(&mut self) -> Result<Stage, ParseError> {
        let labels = self.label_filter()?;
        let words = self.other_line_filters()?;
        Ok(if words.is_empty() { Stage::LabelFilter(labels) } else { Stage::LabelsOrWords(Some(labels), words) })
    }

    fn json(&mut self) -> Result<Stage, ParseError> {
        self.take();
        Ok(Stage::Json(self.extractions(|parser, at, path| parser.check(at, parse_path(path)))?))
    }

    fn fields(&mut self) -> Result<Stage, ParseError> {
        self.take();
        let (mut keys, mut has_more) = (Vec::new(), matches!(self.peek(), TokenKind::Text(_)));
        while has_more {
            self.count_term()?;
            keys.push(self.expect_text()?);
            has_more = self.take_symbol(Symbol::Comma);
        }
        Ok(Stage::Fields(keys))
    }

    fn logfmt(&mut self) -> Result<Stage, ParseError> {
        self.take();
        let (mut strict, mut keep_empty) = (false, false);
        while let TokenKind::Flag(flag) = self.peek() {
            match flag.as_str() {
                "strict" => strict = true,
                "keep-empty" => keep_empty = true,
                _ => return Err(self.unexpected("--strict or --keep-empty")),
            }
            self.take();
        }
        let fields = self.extractions(|parser, at, key| {
            let plain = !key.is_empty() && !key.contains(['=', '"']) && !key.contains(char::is_whitespace);
            let invalid =
                || ParseError::at(parser.text, at, format!("cannot parse expression [{key}]: not a valid key"));
            if plain { Ok(()) } else { Err(invalid()) }
        })?;
        Ok(Stage::Logfmt { strict, keep_empty, fields })
    }

    /// Parses an optional list such as `label="expression", other`. `other` alone means `other="other"`.
    fn extractions(
        &mut self,
        check: impl Fn(&Self, usize, &str) -> Result<(), ParseError>,
    ) -> Result<Vec<Extraction>, ParseError> {
        let mut extractions = Vec::new();
        if self.peek_word().is_none() {
            return Ok(extractions);
        }
        loop {
            let mut at = self.position();
            let label = self.expect_name()?;
            let expression = if self.take_symbol(Symbol::Equal) {
                at = self.position();
                self.expect_text()?
            } else {
                label.clone()
            };
            check(self, at, &expression)?;
            self.count_term()?;
            if extractions.len() == EXTRACTIONS_MAX {
                return Err(self.error(format!("a stage can name at most {EXTRACTIONS_MAX} labels")));
            }
            extractions.push(Extraction { label, expression });
            if !self.take_symbol(Symbol::Comma) {
                return Ok(extractions);
            }
        }
    }

    fn pattern(&mut self) -> Result<Stage, ParseError> {
        self.take();
        let at = self.position();
        let pattern = self.expect_text()?;
        self.check(at, CapturePattern::new(&pattern))?;
        Ok(Stage::Pattern(pattern))
    }

    fn regexp(&mut self) -> Result<Stage, ParseError> {
        self.take();
        let at = self.position();
        let pattern = self.expect_text()?;
        self.check_regex(at, grouped(&pattern).map(|grouped| grouped.regex.cost))?;
        Ok(Stage::Regexp(pattern))
    }

    fn line_format(&mut self) -> Result<Stage, ParseError> {
        self.take();
        let at = self.position();
        let template = self.expect_text()?;
        self.check(at, compile_template("line", &template))?;
        Ok(Stage::LineFormat(template))
    }

    fn label_format(&mut self) -> Result<Stage, ParseError> {
        self.take();
        let mut formats: Vec<LabelFormat> = Vec::new();
        loop {
            let at = self.position();
            let label = self.expect_name()?;
            let invalid = |message: String| Err(ParseError::at(self.text, at, message));
            if label == "__error__" || label == "__error_details__" {
                return invalid(format!("{label} cannot be formatted"));
            }
            if formats.iter().any(|other| other.label == label) {
                return invalid(format!("multiple label name '{label}' not allowed in a single format operation"));
            }
            self.expect_symbol(Symbol::Equal)?;
            let value = match self.peek() {
                TokenKind::Text(template) => FormatValue::Template(template.clone()),
                TokenKind::Word(from) => FormatValue::Rename(from.clone()),
                _ => return Err(self.unexpected("STRING or IDENTIFIER")),
            };
            if matches!(&value, FormatValue::Rename(from) if from == "__error__" || from == "__error_details__") {
                return Err(self.error("the error of a line cannot be renamed"));
            }
            if let FormatValue::Template(template) = &value {
                self.check(self.position(), compile_template("label", template))?;
            }
            match value {
                FormatValue::Template(_) => self.expect_text()?,
                FormatValue::Rename(_) => self.expect_name()?,
            };
            self.count_term()?;
            formats.push(LabelFormat { label, value });
            if !self.take_symbol(Symbol::Comma) {
                return Ok(Stage::LabelFormat(formats));
            }
        }
    }

    /// Parses `drop` or `keep` and the names and matchers that follow.
    fn picks(&mut self) -> Result<Vec<LabelPick>, ParseError> {
        self.take();
        let mut picks = Vec::new();
        loop {
            let name = self.expect_name()?;
            self.count_term()?;
            match self.peek_symbol().and_then(match_op) {
                Some(op) => {
                    self.take();
                    picks.push(LabelPick::Matcher(self.matcher(name, op)?));
                }
                None => picks.push(LabelPick::Name(name)),
            }
            if !self.take_symbol(Symbol::Comma) {
                return Ok(picks);
            }
        }
    }
}
