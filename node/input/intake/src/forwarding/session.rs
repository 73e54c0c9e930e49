//! The forwarder's standing with its mesh: its credential, its terms and its present member.

use std::io::ErrorKind;
use std::path::PathBuf;
use std::time::Duration;

use logmesh_api::forwarding::{Answer, Terms};
use logmesh_api::wording::human_duration;
use logmesh_settings::config::{Config, ForwardSettings, check_member_url};
use tokio::task::block_in_place;
use tokio::time::Instant;
use tracing::{info, warn};

use super::enrol::{EnrolError, Key};
use super::link::{Call, Failed, Link};
use super::route::Route;
use super::saved::Saved;

/// Makes requests, and learns from their outcomes.
pub struct Session {
    data: PathBuf,
    host: String,
    settings: ForwardSettings,
    allows_plain: bool,
    saved: Saved,
    /// The content of the file.
    written: Option<Saved>,
    pub(super) link: Link,
    /// The certificates of `link`.
    trusted: Vec<String>,
    pub(super) route: Route,
    /// Whether a member has just refused the credential.
    is_refused: bool,
    /// Whether the key file may still have the key of the credential.
    may_have_key: bool,
    /// The member that has answered last.
    pub(super) answering: Option<String>,
    /// Since when requests fail, and why the last one did.
    failure: Option<(Instant, String)>,
    /// When a failure was last logged, and whether its end was.
    warned: Option<(Instant, bool)>,
    /// Why the last attempt to enrol or to write the file failed.
    pub(super) local_problem: Option<String>,
}

impl Session {
    /// Reads the file of the forwarder.
    pub fn open(config: &Config) -> Result<Self, EnrolError> {
        let Config { own, forward, .. } = config;
        let mut saved = Saved::read(&own.data).map_err(|source| EnrolError::of_file(&own.data, source))?;
        // Release 0.3.0 has saved the terms without their classes. With another digest, a member sends them again.
        if let Some(terms) = saved.terms.as_mut().filter(|terms| terms.classes.is_none()) {
            terms.digest = terms.policies().to_owned();
        }
        let trusted = certificates(&saved, None);
        let (urls, id) = (urls(forward, own.insecure, &saved), id_of(&saved));
        Ok(Self {
            data: own.data.clone(),
            host: own.name.clone(),
            settings: forward.clone(),
            allows_plain: own.insecure,
            link: Link::new(forward, &trusted)?,
            trusted,
            route: Route::new(urls, id, saved.member.as_deref(), Instant::now()),
            written: saved.credential.is_some().then(|| saved.clone()),
            saved,
            is_refused: false,
            may_have_key: true,
            answering: None,
            failure: None,
            warned: None,
            local_problem: None,
        })
    }

    pub(super) fn terms(&self) -> Option<&Terms> {
        self.saved.terms.as_ref()
    }

    /// Returns the maximum time between two reports.
    pub(super) fn report_interval(&self) -> Duration {
        let asked = self.terms().map_or(UNENROLLED_PAUSE_MAX, |terms| Duration::from_millis(terms.report_every_millis));
        asked.clamp(REPORT_INTERVAL_MIN, REPORT_INTERVAL_MAX)
    }

    /// Returns a request to the present member, or `None` without a credential.
    pub(super) fn call(&self, path: &'static str, body: Vec<u8>) -> Option<Call> {
        Some(Call { member: self.route.member().to_owned(), path, bearer: self.saved.credential.clone()?, body })
    }

    /// Returns a request to enrol, if the forwarder needs a credential and has a key.
    pub(super) fn enrolment(&mut self) -> Option<(Key, Call)> {
        if self.saved.credential.is_some() && !std::mem::take(&mut self.is_refused) {
            return None;
        }
        block_in_place(|| {
            // `logmesh join` may have enrolled meanwhile.
            let known = self.written.as_ref().and_then(|written| written.credential.as_ref());
            let is_other = |found: &Saved| found.credential.is_some() && found.credential.as_ref() != known;
            if let Some(found) = Saved::read(&self.data).ok().filter(is_other) {
                (self.saved, self.written) = (found.clone(), Some(found));
                self.on_enrolled();
                return None;
            }
            let key = self.read_key().inspect_err(|why| self.note_missing_key(why)).ok()?;
            self.trust(Some(&key));
            self.write().then(|| (key.clone(), key.call(self.route.member(), &self.host, &self.saved)))
        })
    }

    /// Takes the answer to [`Session::enrolment`].
    pub(super) fn on_enrolment(&mut self, key: &Key, outcome: Result<Answer, Failed>) {
        match outcome.and_then(|answer| key.accept(answer, &mut self.saved)) {
            Ok(_) => block_in_place(|| self.on_enrolled()),
            Err(failed) => {
                self.on_failure(&Failed { reason: format!("cannot enrol: {}", failed.reason), ..failed });
                self.is_refused = false;
            }
        }
    }

    /// Takes an answer of the present member.
    pub(super) fn on_answer(&mut self, answer: &mut Answer, ends_failures: bool) {
        let member = self.route.member().to_owned();
        self.route.on_answer(ends_failures);
        self.failure.take_if(|_| ends_failures);
        let warned = self.warned.as_mut().filter(|_| ends_failures);
        if warned.is_some_and(|(_, has_ended)| !std::mem::replace(has_ended, true)) || self.answering.is_none() {
            info!(member, "forwarding to a member");
        }
        (self.answering, self.saved.member) = (Some(member.clone()), Some(member));
        self.saved.credential = answer.credential.take().or(self.saved.credential.take());
        if let Some(terms) = answer.terms.take() {
            self.saved.terms = Some(terms);
            self.route.learn(urls(&self.settings, self.allows_plain, &self.saved), id_of(&self.saved), Instant::now());
            block_in_place(|| self.trust(None));
        }
        if self.may_have_key || self.written.as_ref() != Some(&self.saved) {
            block_in_place(|| self.save());
        }
    }

    /// Takes the failure of a request to the present member.
    pub(super) fn on_failure(&mut self, failed: &Failed) {
        let (member, now) = (self.route.member(), Instant::now());
        self.is_refused = failed.status == Some(401);
        let needs_key = self.is_refused && self.terms().is_some() && self.settings.pod_token_file.is_none();
        let advice = if needs_key { ENROL_AGAIN } else { "" };
        if self.warned.is_none_or(|(at, _)| now >= at + WARNING_PAUSE) {
            self.warned = Some((now, false));
            warn!(member, reason = failed.reason, "cannot forward; trying again");
        }
        let since = self.failure.as_ref().map_or(now, |(since, _)| *since);
        self.failure = Some((since, format!("{member}: {}{advice}", failed.reason)));
        // The file of authorities may have changed.
        if failed.is_untrusted()
            && let Ok(link) = block_in_place(|| Link::new(&self.settings, &self.trusted))
        {
            self.link = link;
        }
        // A newer key has the present certificates of members.
        if failed.status.is_none()
            && let Ok(key) = block_in_place(|| self.read_key())
        {
            block_in_place(|| self.trust(Some(&key)));
        }
        self.route.on_failure(failed, self.report_interval(), now);
    }

    /// Returns a sentence for each problem. A short failure is none.
    pub(super) fn problems(&self) -> impl Iterator<Item = String> {
        let is_lasting = |(since, _): &&(Instant, String)| self.terms().is_none() || since.elapsed() >= PROBLEM_AFTER;
        let failure = self.failure.as_ref().filter(is_lasting).map(|(since, reason)| {
            format!("no member has taken the logs of this host for {}; {reason}", human_duration(since.elapsed()))
        });
        self.local_problem.clone().into_iter().chain(failure)
    }

    fn on_enrolled(&mut self) {
        let (urls, id) = (urls(&self.settings, self.allows_plain, &self.saved), id_of(&self.saved));
        info!(host = self.terms().map(|terms| &terms.host), id, "enrolled as a forwarder");
        self.route = Route::new(urls, id, None, Instant::now());
        (self.failure, self.local_problem, self.may_have_key) = (None, None, true);
        self.trust(None);
        self.save();
    }

    fn read_key(&self) -> Result<Key, String> {
        let ForwardSettings { key_file, pod_token_file, .. } = &self.settings;
        let path = pod_token_file.as_ref().or(key_file.as_ref()).ok_or("forward.key_file is not set")?;
        let text = logmesh_ingest::text::read_file(path).map_err(|error| match error.kind() {
            ErrorKind::NotFound => format!("{} does not exist", path.display()),
            _ => format!("cannot read {}: {error}", path.display()),
        });
        if pod_token_file.is_some() {
            return Key::of_pod(&text?).ok_or_else(|| format!("{} contains no token", path.display()));
        }
        Key::parse(&text?).map_err(|error| format!("{}: {error}", path.display()))
    }

    fn note_missing_key(&mut self, why: &str) {
        if self.saved.credential.is_none() {
            self.note(format!("this forwarder has not enrolled, and has no key: {why}"));
        }
    }

    fn note(&mut self, problem: String) {
        if self.local_problem.as_ref() != Some(&problem) {
            warn!("{problem}");
        }
        self.local_problem = Some(problem);
    }

    /// Writes the file, and then deletes the key that it makes unnecessary.
    fn save(&mut self) {
        if self.write()
            && std::mem::take(&mut self.may_have_key)
            && self.read_key().is_ok_and(|key| key.hash() == self.saved.key_hash)
            && let Some(Err(error)) = self.settings.key_file.as_ref().map(std::fs::remove_file)
        {
            info!(%error, "cannot delete the enrolment key, which this host no longer needs");
        }
    }

    /// Returns whether the file is current.
    fn write(&mut self) -> bool {
        if self.written.as_ref() != Some(&self.saved)
            && let Err(source) = self.saved.write(&self.data)
        {
            self.note(EnrolError::of_file(&self.data, source).to_string());
            return false;
        }
        (self.written, self.local_problem) = (Some(self.saved.clone()), None);
        true
    }

    fn trust(&mut self, key: Option<&Key>) {
        let certificates = certificates(&self.saved, key);
        if certificates != self.trusted {
            match Link::new(&self.settings, &certificates) {
                Ok(link) => (self.link, self.trusted) = (link, certificates),
                Err(error) => warn!(%error, "cannot trust the new certificates of members"),
            }
        }
    }
}

fn id_of(saved: &Saved) -> &str {
    saved.terms.as_ref().map_or(&saved.nonce, |terms| &terms.id)
}

/// Returns the addresses of all members that the forwarder may use.
fn urls(settings: &ForwardSettings, allows_plain: bool, saved: &Saved) -> Vec<String> {
    let members = saved.terms.iter().filter(|_| settings.discover).flat_map(|terms| &terms.members);
    let learned = members.filter_map(|member| member.url.as_ref());
    let all = settings.to.iter().chain(learned.filter(|url| check_member_url(url, allows_plain).is_ok()));
    all.map(|url| url.trim_end_matches('/').to_owned()).collect()
}

fn certificates(saved: &Saved, key: Option<&Key>) -> Vec<String> {
    let learned = saved.terms.iter().flat_map(|terms| &terms.members).flat_map(|member| &member.certificate);
    let of_keys = saved.certificates.iter().chain(key.into_iter().flat_map(|key| &key.certificates));
    let mut all = Vec::from_iter(of_keys.chain(learned).cloned());
    all.sort_unstable();
    all.dedup();
    all
}

const ENROL_AGAIN: &str = ". If this host should still send, put a new enrolment key into forward.key_file";
/// How long requests must fail before the status shows it.
const PROBLEM_AFTER: Duration = Duration::from_secs(3);
/// Minimum time between two warnings about failed requests.
const WARNING_PAUSE: Duration = Duration::from_mins(10);
/// Maximum pause between two attempts to enrol.
const UNENROLLED_PAUSE_MAX: Duration = Duration::from_secs(15);
const REPORT_INTERVAL_MIN: Duration = Duration::from_millis(200);
const REPORT_INTERVAL_MAX: Duration = Duration::from_secs(60);
