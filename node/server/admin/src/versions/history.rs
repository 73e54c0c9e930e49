//! The versions of one thing: finds its forks, and makes the versions that follow a change, an undo or a fork.

use logmesh_api::versions::Saved;
use serde_json::Value;
use serde_json::value::to_raw_value;

use super::merge::merge;
use super::{Version, VersionError};

/// The versions of a thing, the latest first.
pub(crate) struct History<'v>(pub(crate) Vec<&'v Version>);

/// Selects the change to undo. The default is a removal, or the client's last change that is not undone.
#[derive(Clone, Default)]
pub struct Undo {
    /// The version whose change is taken back. Later changes stay.
    pub of: Option<String>,
    /// The version that is restored instead. This also ends the notice of lost versions, of which only the changes return.
    pub to: Option<String>,
}

/// Returns a merged content in its usual form, or `None` if it is wrong.
pub(crate) type Check<'c> = &'c dyn Fn(Value) -> Option<Value>;

impl<'v> History<'v> {
    pub(crate) fn find(&self, version: &str) -> Result<&'v Version, VersionError> {
        self.0.iter().copied().find(|it| it.about.version == version).ok_or(VersionError::Unknown)
    }

    /// Returns the versions that no other includes.
    pub(crate) fn heads(&self) -> impl Iterator<Item = &'v Version> {
        self.0.iter().copied().filter(|version| !self.0.iter().any(|other| other.includes(version)))
    }

    /// Returns the version that changes `parent` to `content`, still with the id of the parent.
    pub(crate) fn after(&self, parent: Option<&Version>, about: Saved, content: &Value) -> Version {
        // Sides with equal content need no merge.
        let twins = self.heads().filter(|head| parent.is_some_and(|parent| parent.value() == head.value()));
        let parents = Vec::from_iter(twins.chain(parent));
        let earlier = parent.map(|parent| parent.about.version.clone());
        let lost = parent.iter().flat_map(|parent| &parent.about.lost).filter(|id| self.find(id).is_ok()).cloned();
        let (version, removed) = (earlier.clone().unwrap_or_default(), content.is_null());
        Version {
            about: Saved { version, removed, lost: lost.collect(), saved: String::new(), ..about },
            order: self.0.first().map_or(0, |latest| latest.order.saturating_add(1)),
            earlier,
            includes: Some(self.included_by(&parents)),
            content: (!removed).then(|| to_raw_value(content).expect("all maps have text as keys")),
            ..Version::default()
        }
    }

    /// Returns the version that takes a change of `author` back, or `None` if that has happened already.
    pub(crate) fn undo(
        &self,
        present: &Version,
        (author, Undo { of, to }): (Option<&String>, &Undo),
        check: Check<'_>,
    ) -> Result<Option<Version>, VersionError> {
        let about = |change| Saved { change, author: author.cloned(), ..present.about.clone() };
        if let Some(old) = to.as_deref().map(|to| self.find(to)).transpose()? {
            let mut next = self.after(Some(present), about(went_back(old)), &self.restored(old, present, check));
            next.about.lost.clear();
            return Ok(Some(next));
        }
        let undone = of.as_deref().map_or_else(|| self.last_change(present, author), |of| self.find(of))?;
        if self.is_undone(undone) {
            return Ok(None);
        }
        let old = undone.earlier.as_deref().and_then(|it| self.find(it).ok()).ok_or(VersionError::NothingToUndo)?;
        let (content, has_conflict) = merge(&undone.value(), &present.value(), &old.value());
        let is_old = content == old.value();
        let content = if is_old { Some(content) } else { check(content) };
        let content = content.filter(|_| !has_conflict).ok_or(VersionError::Overtaken)?;
        let change = if is_old { went_back(old) } else { format!("took back: {}", undone.about.change) };
        let undoes = Some(undone.about.version.clone());
        Ok(Some(Version { undoes, ..self.after(Some(present), about(change), &content) }))
    }

    /// Returns the version that ends a fork, if there is one. A side that has changed the same part as `winner` is lost.
    pub(crate) fn settle(&self, winner: &Version, check: Check<'_>) -> Option<Version> {
        let (mut content, mut lost) = (winner.value(), winner.about.lost.clone());
        let rivals = Vec::from_iter(self.heads().filter(|head| head.value() != content));
        for rival in &rivals {
            let base = self.common(winner, rival);
            let merged = base.map(|base| merge(&base.value(), &content, &rival.value()));
            let checked = merged.and_then(|(it, has_conflict)| Some((check(it)?, has_conflict)));
            lost.extend(rival.about.lost.iter().filter(|id| !winner.about.lost.contains(id)).cloned());
            lost.extend(
                checked.as_ref().is_none_or(|(_, has_conflict)| *has_conflict).then(|| rival.about.version.clone()),
            );
            content = checked.map_or(content, |(merged, _)| merged);
        }
        let change = "merged the changes of several nodes".to_owned();
        let mut next = self.after(Some(winner), Saved { change, author: None, ..winner.about.clone() }, &content);
        (next.about.lost, next.includes, next.is_automatic) = (lost, Some(self.included_by(&self.0)), true);
        (!rivals.is_empty()).then_some(next)
    }

    /// Returns the content of `old`. If that was lost in a fork, only its own changes replace those of `present`.
    fn restored(&self, old: &Version, present: &Version, check: Check<'_>) -> Value {
        let settling = self.0.iter().rfind(|it| it.is_automatic && it.about.lost.contains(&old.about.version));
        let winner = settling.and_then(|it| self.find(it.earlier.as_deref()?).ok());
        let base = winner.and_then(|winner| self.common(winner, old)).filter(|_| !present.about.lost.is_empty());
        base.and_then(|base| check(merge(&base.value(), &old.value(), &present.value()).0)).unwrap_or(old.value())
    }

    /// Returns the latest version that both include.
    fn common(&self, one: &Version, other: &Version) -> Option<&'v Version> {
        self.0.iter().copied().find(|version| one.includes(version) && other.includes(version))
    }

    fn last_change(&self, present: &Version, author: Option<&String>) -> Result<&'v Version, VersionError> {
        let is_lost = |version: &Version| self.0.iter().any(|it| it.about.lost.contains(&version.about.version));
        let is_open = |it: &&Version| !it.is_automatic && it.undoes.is_none() && !self.is_undone(it) && !is_lost(it);
        let is_own = |it: &&Version| it.about.author.as_ref() == author || (it.about.removed && present.about.removed);
        self.0.iter().copied().filter(is_open).find(is_own).ok_or(VersionError::NoOwnChange)
    }

    fn is_undone(&self, version: &Version) -> bool {
        self.0.iter().any(|other| other.undoes.as_ref() == Some(&version.about.version))
    }

    /// Returns the ids of these versions, and of those that they include.
    fn included_by(&self, parents: &[&Version]) -> Vec<String> {
        let is_included = |it: &&&Version| parents.iter().any(|parent| parent.key == it.key || parent.includes(it));
        self.0.iter().filter(is_included).map(|version| version.about.version.clone()).collect()
    }
}

fn went_back(old: &Version) -> String {
    format!("went back to version {}", old.about.version)
}
