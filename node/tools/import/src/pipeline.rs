//! Translates the relabel rules and stages of one job. It tracks which values can differ from Promtail's because a part is
//! left out, so that no record is dropped for such a value.

use std::collections::BTreeSet;

use logmesh_collect::{Format, JobSettings, MatchAction, MatchStage, SourceKind, Stage, TemplateStage};
use logmesh_settings::stages::Selection;
use logmesh_settings::yaml::Node;
use logmesh_template::regexes::translate_regex;

use super::notes::Notes;
use super::yaml::{entries, has_text, is_true, items, scalar};
use super::{relabel, stages};

/// The parts of a job of Promtail that become stages. `None` stands for a list that is left out.
pub(super) struct Parts<'a> {
    pub(super) rules: Option<&'a Node>,
    pub(super) stages: Option<&'a Node>,
    /// Whether Promtail's lines are whole entries of the journal.
    has_json_lines: bool,
}

struct Pipeline<'a> {
    job: &'a mut JobSettings,
    /// `None` for a job with paths.
    source: Option<SourceKind>,
    all: &'a Node,
    notes: &'a mut Notes,
    /// The fields and labels, and possibly [`LINE`], that can have other values than in Promtail.
    doubtful: BTreeSet<String>,
    /// Whether Promtail can set labels whose names are unknown.
    has_unknown_labels: bool,
    /// The labels that a rule or a stage has changed.
    changed_labels: BTreeSet<String>,
    /// Whether a stage has read the line, and whether one has replaced it.
    has_read_line: bool,
    has_replaced_line: bool,
    /// Whether a stage `multiline` is still to come.
    joins_later: bool,
}

/// The records that reach a stage.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Reach {
    All,
    Selected,
    /// The selection can differ from Promtail's.
    Doubtful,
    Nothing,
}

/// Gives a job its stages, its format and its way to join lines.
pub(super) fn translate(job: &mut JobSettings, source: Option<SourceKind>, parts: &Parts<'_>, notes: &mut Notes) {
    let rules = relabel::translate(parts.rules, source, notes);
    job.stages = rules.stages;
    let Some(all) = parts.stages else { return };
    let mut pipeline = Pipeline {
        job,
        source,
        all,
        notes,
        doubtful: rules.lost.into_iter().chain(parts.has_json_lines.then(|| LINE.to_owned())).collect(),
        has_unknown_labels: rules.has_unknown_labels,
        changed_labels: rules.set,
        has_read_line: false,
        has_replaced_line: false,
        joins_later: has_multiline(all),
    };
    let stages = pipeline.stages(all, "", Reach::All);
    job.stages.extend(stages);
}

impl<'a> Parts<'a> {
    pub(super) fn of(scrape: &'a Node) -> Self {
        let has_json_lines = is_true(&scrape["journal"]["json"]);
        Self { rules: Some(&scrape["relabel_configs"]), stages: Some(&scrape["pipeline_stages"]), has_json_lines }
    }
}

impl Pipeline<'_> {
    /// Translates a list of stages. `outer` is the number of their `match`, such as `2.`.
    fn stages(&mut self, list: &Node, outer: &str, reach: Reach) -> Vec<Stage> {
        let mut stages = Vec::new();
        for (at, item) in items(list).enumerate() {
            for (name, body) in entries(item) {
                let number = format!("{outer}{}", at + 1);
                let what = format!("stage {number} ({name})");
                self.joins_later &= name != "multiline";
                let outcome = match name {
                    "docker" | "cri" | "multiline" if reach == Reach::Nothing => Ok(None),
                    "docker" | "cri" => self.set_format(name, body, &what, reach),
                    "multiline" => self.set_multiline(body, &what, reach).map(|()| None),
                    _ => stages::read(name, body, &what, self.notes).and_then(|stage| match stage {
                        Stage::Match(stage) => self.nest(stage, &body["stages"], &number, reach),
                        stage => self.follow(name, body, stage, reach).map(Some),
                    }),
                };
                match outcome {
                    Ok(stage) => stages.extend(stage),
                    Err(why) => self.leave_out(name, body, &what, &why),
                }
            }
        }
        stages
    }

    fn leave_out(&mut self, name: &str, body: &Node, what: &str, why: &str) {
        self.notes.left_out(what, why);
        self.doubtful.extend(outputs(name, body));
        // Nested stages and geoip set values that `outputs` does not list.
        self.has_unknown_labels |= name == "geoip" || super::yaml::is_list(&body["stages"]);
    }

    /// Checks what a stage reads, and records what it writes.
    fn follow(&mut self, name: &str, body: &Node, stage: Stage, reach: Reach) -> Result<Stage, String> {
        let inputs = inputs(name, body);
        let template = scalar(&body["template"]).unwrap_or_default();
        let is_read = |field: &&String| inputs.contains(field) || template.contains(&format!(".{field}"));
        let is_doubtful = reach == Reach::Doubtful || self.doubtful.iter().any(|field| is_read(&field));
        let drops = name == "drop" || is_true(&body["drop_malformed"]);
        if drops && (is_doubtful || self.joins_later) {
            return Err(if is_doubtful { DROPS_IN_DOUBT } else { DROPS_JOINED }.to_owned());
        }
        let mut outputs = outputs(name, body);
        if let Stage::Json(json) = &stage {
            self.doubtful.extend(outputs.iter().filter(|field| !json.expressions.contains_key(*field)).cloned());
        }
        if let Stage::Labels(labels) | Stage::StaticLabels(labels) = &stage
            && labels.contains_key("__tenant_id__")
        {
            self.notes.left_out("the label __tenant_id__", "all records belong to collect.tenant");
        }
        if name.contains("label") || name == "structured_metadata" {
            self.changed_labels.extend(outputs.clone());
            self.changed_labels.extend(self.job.labels.keys().filter(|_| name == "labelallow").cloned());
        }
        if let Stage::Labels(labels) = &stage {
            let field = |label: &String| labels.get(label).filter(|field| !field.is_empty()).unwrap_or(label).clone();
            outputs.retain(|label| reach == Reach::Doubtful || self.doubtful.contains(&field(label)));
        }
        if reach != Reach::Nothing {
            self.has_read_line |= inputs.iter().any(|field| field == LINE);
            self.has_replaced_line |= name == "output";
        }
        self.doubtful.extend(outputs.into_iter().filter(|_| is_doubtful));
        Ok(stage)
    }

    fn nest(&mut self, stage: MatchStage, list: &Node, number: &str, reach: Reach) -> Result<Option<Stage>, String> {
        let selection = Selection::new(&stage.selector)?;
        let mut names = selection.selector.selector().matchers.iter().map(|matcher| matcher.name.as_str());
        let doubt = names.find(|name| self.is_doubtful_label(name));
        let doubt = doubt.or((selection.reads_line() && self.doubtful.contains(LINE)).then_some(LINE));
        let inner = match selection.selector.decide(|name| self.constant(name)) {
            _ if doubt.is_some() => Reach::Doubtful,
            Some(false) => Reach::Nothing,
            Some(true) if !selection.reads_line() => Reach::All,
            Some(true) | None => Reach::Selected,
        };
        let inner = inner.max(reach);
        if stage.action == Some(MatchAction::Drop) {
            return match inner {
                _ if items(list).next().is_some() => Err("a match that drops cannot have stages".to_owned()),
                Reach::Doubtful => Err(DROPS_IN_DOUBT.to_owned()),
                _ if self.joins_later && selection.reads_line() => Err(DROPS_JOINED.to_owned()),
                Reach::All | Reach::Selected | Reach::Nothing => {
                    self.has_read_line |= inner != Reach::Nothing && selection.reads_line();
                    Ok(Some(Stage::Match(stage)))
                }
            };
        }
        if items(list).next().is_none() {
            return Err("it has no stages, and only `action: drop` removes records".to_owned());
        }
        if let Some(name) = doubt {
            let how = format!("it may select other records, because `{name}` depends on a part that is not translated");
            self.notes.changed(&format!("stage {number} (match)"), &how);
        }
        let stages = self.stages(list, &format!("{number}."), inner);
        Ok((!stages.is_empty()).then_some(Stage::Match(MatchStage { stages: Some(stages), ..stage })))
    }

    fn is_doubtful_label(&self, name: &str) -> bool {
        let is_known = self.changed_labels.contains(name) || self.job.labels.contains_key(name);
        self.doubtful.contains(name) || (self.has_unknown_labels && !is_known && !RELIABLE_LABELS.contains(&name))
    }

    /// Returns the value of a label if all records of the job have it.
    fn constant(&self, name: &str) -> Option<&str> {
        let value = self.job.labels.get(name).filter(|_| !self.changed_labels.contains(name));
        value.map(String::as_str).filter(|value| !value.contains("${"))
    }

    /// Returns a stage for the field in which Promtail keeps the decoded line, if a later stage reads it.
    fn set_format(&mut self, name: &str, body: &Node, what: &str, reach: Reach) -> Result<Option<Stage>, String> {
        for (key, _) in entries(body) {
            self.notes.left_out(&format!("{key} in {what}"), "partial lines are joined up to 1 MiB");
        }
        let (format, field) = if name == "docker" { (Format::Docker, "output") } else { (Format::Cri, "content") };
        match self.source {
            Some(SourceKind::Docker | SourceKind::Journal) => return Ok(None),
            Some(_) => {}
            None if reach != Reach::All || self.has_replaced_line => return Err(WHOLE_FILES.to_owned()),
            None => self.job.format = format,
        }
        if self.has_read_line {
            self.notes.changed(what, "it runs first, so the stages before it see the decoded line");
            self.doubtful.extend(self.changed_labels.clone());
        }
        let is_read = has_text(self.all, &|text| text == field || text.contains(&format!(".{field}")));
        let copy = TemplateStage { source: field.to_owned(), template: "{{ .Entry }}".to_owned() };
        Ok(is_read.then_some(Stage::Template(copy)))
    }

    fn set_multiline(&mut self, body: &Node, what: &str, reach: Reach) -> Result<(), String> {
        if self.source == Some(SourceKind::Journal) {
            return Err("entries of the journal are never joined".to_owned());
        } else if reach != Reach::All || self.has_replaced_line {
            return Err(WHOLE_FILES.to_owned());
        } else if !self.job.multiline.is_empty() {
            return Err("a job joins lines once".to_owned());
        }
        let first = translate_regex(scalar(&body["firstline"]).ok_or("it has no firstline")?);
        self.job.multiline = format!("(?:{})", first.map_err(|error| error.to_string())?);
        scalar(&body["max_wait_time"]).unwrap_or(MULTILINE_WAIT).clone_into(&mut self.job.multiline_timeout);
        for (key, _) in entries(body).filter(|(key, _)| !["firstline", "max_wait_time"].contains(key)) {
            let why = if key == "max_lines" { "records are limited by their size" } else { "Logmesh has no such key" };
            self.notes.left_out(&format!("{key} in {what}"), why);
        }
        if self.has_read_line {
            self.notes.changed(what, "it runs first, so the stages before it see whole records");
        }
        Ok(())
    }
}

fn has_multiline(list: &Node) -> bool {
    items(list).flat_map(entries).any(|(name, body)| name == "multiline" || has_multiline(&body["stages"]))
}

/// Returns the fields that a stage names as its input.
fn inputs(name: &str, body: &Node) -> Vec<String> {
    let sources: Vec<String> = items(&body["source"]).filter_map(scalar).map(str::to_owned).collect();
    let field =
        |(label, field): (&str, &Node)| scalar(field).filter(|field| !field.is_empty()).unwrap_or(label).to_owned();
    match name {
        "labels" | "structured_metadata" => entries(body).map(field).collect(),
        "regex" | "json" | "logfmt" | "replace" | "decolorize" | "drop" if sources.is_empty() => vec![LINE.to_owned()],
        _ => sources,
    }
}

/// Returns the fields and labels that a stage writes.
fn outputs(name: &str, body: &Node) -> Vec<String> {
    let keys = |map: &Node| entries(map).map(|(key, _)| key.to_owned()).collect::<Vec<_>>();
    let groups = scalar(&body["expression"]).unwrap_or_default().split('<').skip(1);
    let groups = groups.filter_map(|after| Some(after.split_once('>')?.0.to_owned()));
    match name {
        "regex" => groups.collect(),
        "replace" => groups.chain(inputs(name, body)).collect(),
        "json" => keys(&body["expressions"]),
        "logfmt" => keys(&body["mapping"]),
        "template" | "structured_metadata" => inputs(name, body),
        "labels" | "static_labels" => keys(body),
        "labeldrop" => items(body).filter_map(scalar).map(str::to_owned).collect(),
        "output" | "pack" | "docker" | "cri" | "multiline" => vec![LINE.to_owned()],
        _ => Vec::new(),
    }
}

/// The name of the line among the fields, as in a template.
const LINE: &str = "Entry";
/// The labels that mean the same in every usual configuration.
const RELIABLE_LABELS: [&str; 6] = ["filename", "stream", "namespace", "pod", "container", "unit"];
/// Promtail's default of `max_wait_time`.
const MULTILINE_WAIT: &str = "3s";
const DROPS_IN_DOUBT: &str = "it depends on a part that is not translated, so it could drop other records";
const DROPS_JOINED: &str = "a job joins lines first, so it would drop whole records; move it after multiline";
const WHOLE_FILES: &str = "it can apply only to all original lines of a job, so give these files a job of their own";
