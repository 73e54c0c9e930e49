//! `logmesh retention`: manages retention classes, and assigns tenants and streams to them.

use std::io::{self, Write};
use std::time::Duration;

use clap::{Args, Subcommand};
use logmesh_api::retention::{
    self, APPLY_PATH, ASSIGNMENTS_PATH, Assignment, CLASSES_PATH, Excess, Pending, RetentionClass,
};

use super::client::{Client, Target};
use super::consent::{self, ANSWER_TIMEOUT, Consent, Request};
use super::output::{human_bytes, human_duration, printable, stdout, table};
use super::{Exit, Failure};

/// Manages retention classes.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct Retention {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Show all classes and assignments
    List(Target),
    /// Create or change a class on all nodes. A change that deletes more shows its effect first, and applies after 24 hours
    Set {
        /// The name of the class. Records without an assignment have the class `default`
        class: String,
        /// How long the nodes keep records, such as 7d
        #[arg(long, value_name = "DURATION", required_unless_present_any = ["budget", "archive"])]
        keep: Option<String>,
        /// Maximum disk space on each node, such as 50GiB, or `none`. Beyond it, the oldest hours are deleted
        #[arg(long, value_name = "SIZE")]
        budget: Option<String>,
        /// Until which age the archive keeps records, such as 5y, or `none`. With it, --keep and --budget delete only what the
        /// archive has
        #[arg(long, value_name = "DURATION")]
        archive: Option<String>,
        #[command(flatten)]
        consent: Consent,
        #[command(flatten)]
        target: Target,
    },
    /// Apply a shorter retention or a smaller budget now instead of after 24 hours, for example to free a full disk. Shows
    /// what all nodes will delete, and asks first. Without a terminal, it needs --yes
    Apply {
        /// The name of the class. `default` includes mesh.retention [default: each class that waits on this node]
        class: Option<String>,
        #[command(flatten)]
        consent: Consent,
        #[command(flatten)]
        target: Target,
    },
    /// Put new records of a tenant, or of some of its streams, into a class
    Assign {
        /// The name of the class
        class: String,
        #[command(flatten)]
        streams: Streams,
    },
    /// Remove an assignment. Stored records keep their class
    Unassign(Streams),
}

#[derive(Debug, Args)]
struct Streams {
    /// The tenant [default with --selector: default]
    #[arg(long, value_name = "NAME", required_unless_present = "selector")]
    tenant: Option<String>,
    /// Only the streams that match, such as '{job="varlogs"}'
    #[arg(long)]
    selector: Option<String>,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    target: Target,
}

impl Retention {
    /// Sends the request, and prints the resulting classes.
    pub(super) fn run(self) -> Result<Exit, Failure> {
        let (client, parameters) = (self.action.target().client(ANSWER_TIMEOUT)?, self.action.parameters());
        let answer = match &self.action {
            Action::List(_) => Some(client.get(CLASSES_PATH, &parameters, &[])?.accepted(&client)?),
            Action::Set { consent, .. } => consent.submit(&client, Request::Post(CLASSES_PATH, &parameters))?,
            Action::Apply { class, consent, .. } => return apply(&client, class.as_deref(), *consent),
            Action::Assign { streams, .. } => {
                streams.consent.submit(&client, Request::Post(ASSIGNMENTS_PATH, &parameters))?
            }
            Action::Unassign(streams) => {
                streams.consent.submit(&client, Request::Delete(ASSIGNMENTS_PATH, &parameters))?
            }
        };
        if let Some(answer) = answer {
            print(&answer.json(&client)?, &mut stdout())?;
        }
        Ok(Exit::Done)
    }
}

/// Confirms a class, or all that wait.
fn apply(client: &Client, class: Option<&str>, consent: Consent) -> Result<Exit, Failure> {
    let listed: retention::Retention = client.get(CLASSES_PATH, &[], &[])?.accepted(client)?.json(client)?;
    let waiting = listed.classes.iter().filter(|class| class.waiting).map(|class| class.name.as_str());
    let classes: Vec<&str> = class.map_or_else(|| waiting.collect(), |class| vec![class]);
    if classes.is_empty() {
        return Err(Failure::NotDone(NOTHING_WAITS.to_owned()));
    }
    for class in classes {
        let effect =
            Request::Post(APPLY_PATH, &[("class", class)]).preview(client, &[]).map_err(Failure::of_arguments)?;
        let name = printable(class);
        consent::print(&effect);
        if consent.is_explicit(&format!("Delete these records of the class {name} {} now?", crate::scope::nodes()))? {
            let terms = effect.difference.after.unwrap_or_default();
            Request::Post(APPLY_PATH, &[("class", class), ("terms", &terms)]).send(client)?;
            consent::say(&format!("{name} has {} now; `logmesh retention list` shows its size\n", printable(&terms)));
        }
    }
    Ok(Exit::Done)
}

impl Action {
    fn target(&self) -> &Target {
        match self {
            Self::List(target) | Self::Set { target, .. } | Self::Apply { target, .. } => target,
            Self::Assign { streams, .. } | Self::Unassign(streams) => &streams.target,
        }
    }

    fn parameters(&self) -> Vec<(&str, &str)> {
        let all = match self {
            Self::List(_) | Self::Apply { .. } => return Vec::new(),
            Self::Set { class, keep, budget, archive, .. } => vec![
                ("class", Some(class.as_str())),
                ("keep", keep.as_deref()),
                ("budget", budget.as_deref()),
                ("archive", archive.as_deref()),
            ],
            Self::Assign { class, streams } => streams.parameters(Some(class)).into(),
            Self::Unassign(streams) => streams.parameters(None).into(),
        };
        all.into_iter().filter_map(|(name, value)| Some((name, value?))).collect()
    }
}

impl Streams {
    fn parameters<'a>(&'a self, class: Option<&'a str>) -> [(&'a str, Option<&'a str>); 3] {
        [
            ("class", class),
            ("tenant", self.tenant.as_deref().or(Some("default"))),
            ("selector", self.selector.as_deref()),
        ]
    }
}

fn print(listed: &retention::Retention, out: &mut impl Write) -> io::Result<()> {
    let row = |cells: &[&str]| cells.iter().map(|cell| printable(cell)).collect::<Vec<_>>();
    let mut rows = vec![row(&["CLASS", "KEEP", "BUDGET", "USED HERE", "EVICTED BEFORE"])];
    for class in &listed.classes {
        let (budget, evicted) =
            (class.budget.as_deref().unwrap_or("none"), class.evicted_before.as_deref().unwrap_or("-"));
        rows.push(row(&[&class.name, &class.keep, budget, &human_bytes(class.used_bytes), evicted]));
    }
    if listed.archive.is_some() {
        let terms = listed.classes.iter().map(|class| class.archive.as_deref().unwrap_or("none"));
        rows.iter_mut().zip(["ARCHIVE"].into_iter().chain(terms)).for_each(|(row, term)| row.push(printable(term)));
    }
    write!(out, "{}", table(&rows))?;
    if let Some(archive) = &listed.archive {
        write!(out, "\n{}", super::status::archive::show(archive))?;
        archive.problems.iter().try_for_each(|problem| writeln!(out, "{}", printable(problem)))?;
    }
    if !listed.assignments.is_empty() {
        let mut rows = vec![row(&["TENANT", "STREAMS", "CLASS OF NEW RECORDS"])];
        for Assignment { tenant, selector, class } in &listed.assignments {
            rows.push(row(&[tenant, selector.as_deref().unwrap_or("all"), class]));
        }
        write!(out, "\n{}", table(&rows))?;
    }
    let notices = listed.classes.iter().flat_map(|class| [notice(class), excess(class)]);
    notices.flatten().try_for_each(|notice| writeln!(out, "\n{}", printable(&notice)))
}

/// Says why the node keeps more of a class than its budget allows, and what to do.
pub(super) fn excess(class: &RetentionClass) -> Option<String> {
    let Excess { bytes, notice_seconds } = class.excess.as_ref()?;
    let exceeds = format!("this node exceeds the disk budget of the class {} by {}", class.name, human_bytes(*bytes));
    Some(match notice_seconds.map(|seconds| human_duration(Duration::from_secs(seconds))) {
        Some(left) => format!(
            "{exceeds}, because copies have moved to it. In {left} they count, and all nodes may delete the oldest hours. \
             Raise the budget, add a node, or undo the change of a zone, a weight or mesh.copies"
        ),
        None if class.archive.is_some() => {
            format!("{exceeds}. It drops the oldest hours when it has verified their copies in the archive")
        }
        None => format!(
            "{exceeds}. Its copies for others delete nothing until a second node exceeds the budget. If it holds more than \
             the others, check its zone and weight"
        ),
    })
}

fn notice(class: &RetentionClass) -> Option<String> {
    let Pending { keep, budget, archive, after_seconds, deleted_bytes } = class.pending.as_ref()?;
    let archive = class.archive.as_ref().map(|_| format!(", archive {}", archive.as_deref().unwrap_or("none")));
    let archive = archive.unwrap_or_default();
    let (name, budget) = (&class.name, budget.as_deref().unwrap_or("none"));
    let (after, deleted) = (human_duration(Duration::from_secs(*after_seconds)), human_bytes(*deleted_bytes));
    Some(format!(
        "In {after}, {name} changes to keep {keep}, budget {budget}{archive}. Today this would delete {deleted} on this node. \
             Until then, you can set it back. `logmesh retention apply` ends the wait."
    ))
}

const NOTHING_WAITS: &str = "no class waits on this node. To keep less, first run `logmesh set mesh.retention DURATION` or \
    `logmesh retention set`. If another node waits, name the class";
const EXAMPLES: &str = "Examples:
  logmesh retention set debug --keep 3d --budget 20GiB
  logmesh retention assign debug --selector '{job=\"varlogs\"}'
  logmesh retention apply debug
  logmesh retention set audit --keep 7d --archive 5y
  logmesh retention list";
