//! `logmesh export`: writes the entries of a query to files, one for each tenant and hour.

mod destination;
mod fields;
mod hours;
mod lease;
mod source;
mod state;

use std::io::{self, Write};
use std::path::PathBuf;

use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use logmesh_bucket::Location;
use logmesh_export::{Format, Schema};
use logmesh_logql::{Expr, parse};
use logmesh_protocol::time::{TimeRange, Timestamp};
use logmesh_settings::config::parse_size;

use self::destination::Destination;
use self::fields::Fields;
use self::hours::{Exporter, Totals};
use self::source::Source;
use self::state::Manifest;
use super::client::{Client, Target};
use super::location::{BucketFlags, LocationParser};
use super::node_names::warn_with_names;
use super::output::{human_count, stdout, warn};
use super::period::Period;
use super::query::ANSWER_TIMEOUT;
use super::words::{Searching, Translated, is_words};
use super::{Exit, Failure};

/// Writes the entries of a query to files.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct Export {
    /// Words to search for, or a log query in LogQL, such as '{app="web"} | json'
    query: String,
    /// A directory, or s3://BUCKET/PREFIX. It holds the export of one query
    #[arg(long, value_name = "DIR|URL", value_parser = LocationParser)]
    out: Location,
    /// Read QUERY as words, even if it is valid LogQL or looks like it
    #[arg(long)]
    words: bool,
    #[command(flatten)]
    period: Period,
    /// The format of the files [default: that of the earlier export, or parquet]
    #[arg(long, value_parser = PossibleValuesParser::new(FORMATS.map(Format::name)).map(format_named))]
    format: Option<Format>,
    #[command(flatten)]
    fields: Fields,
    /// The size from which an hour continues in another file. Only an hour with one file is replaced atomically
    #[arg(long, value_name = "SIZE", default_value = "4GiB", value_parser = parse_size)]
    file_size: u64,
    /// Where to sort large hours. It needs up to three times the size of the lines of an hour [default: the directory
    /// of --out, or $TMPDIR, or /var/tmp]
    #[arg(long, value_name = "DIR")]
    temp_dir: Option<PathBuf>,
    /// Export the logs of this tenant, or of several tenants separated by |
    #[arg(long, env = "LOGMESH_TENANT")]
    tenant: Option<String>,
    #[command(flatten)]
    target: Target,
    #[command(flatten)]
    bucket: BucketFlags,
}

impl Export {
    /// Brings the files of the time range up to date, and says whether they are complete.
    pub(super) fn run(self) -> Result<Exit, Failure> {
        let (client, bucket) = (self.target.client(ANSWER_TIMEOUT)?, self.bucket.open(&self.out)?);
        self.fields.check()?;
        let query = self.logql(&client)?;
        let allowed = source::describe(&client, self.tenant.as_deref(), &query.logql, &self.period.parameters())?;
        let range = TimeRange { start: Timestamp::from_nanos(allowed.start), end: Timestamp::from_nanos(allowed.end) };
        let destination = Destination::open(bucket, self.temp_dir.as_deref())?;
        let new = Manifest::new(&self.query, query, allowed.selector, self.format.unwrap_or(Format::Parquet));
        let mut manifest = match destination.manifest()? {
            Some(earlier) => self.continued(earlier, &new)?,
            None => new,
        };
        let source = Source::new(client.clone(), &allowed.tenants, &manifest);
        let fields = match &manifest.columns {
            Some(columns) => columns.iter().map(|column| (column.field.clone(), column.kind)).collect(),
            None => self.fields.choose(&source, &allowed.tenants, range)?,
        };
        manifest.begin(&allowed.tenants, range);
        destination.save_manifest(&manifest)?;
        let schema = Schema::new(&fields);
        let exporter = Exporter::new(&source, &destination, &schema, &mut manifest, self.file_size);
        let totals = exporter.export(&allowed.tenants, range)?;
        destination.save_manifest(&manifest)?;
        warn_with_names(&client, self.tenant.as_deref(), &manifest.warnings);
        self.tell(&manifest, &totals)?;
        Ok(if manifest.complete { Exit::Done } else { Exit::Incomplete })
    }

    fn logql(&self, client: &Client) -> Result<Translated, Failure> {
        if self.words || is_words(&self.query) {
            let (tenant, range) = (self.tenant.as_deref(), &self.period.parameters());
            return Searching { client, tenant, range }.translate_aloud(&self.query);
        }
        match parse(&self.query) {
            Ok(Expr::Metric(_)) => Err(Failure::Usage(
                "an export needs a log query, such as '{app=\"web\"}'; --words searches for this text".to_owned(),
            )),
            Ok(log) => Ok(Translated::typed(&log.to_string())),
            Err(_) => Ok(Translated::typed(&self.query)),
        }
    }

    /// Returns the earlier manifest, unless its files would not fit those of this run. Words keep their first translation.
    fn continued(&self, earlier: Manifest, new: &Manifest) -> Result<Manifest, Failure> {
        let difference = if earlier.version != new.version {
            "was written by a newer release".to_owned()
        } else if earlier.columns.is_none() && earlier.query != new.query && earlier.logql != new.logql {
            // It has no files. The new seed makes the states of its hours invalid.
            return Ok(new.clone());
        } else if earlier.query != new.query && earlier.logql != new.logql {
            format!("has the query {:?}", earlier.query)
        } else if earlier.selector != new.selector {
            "was made with a token for other streams".to_owned()
        } else if self.format.is_some_and(|format| format != earlier.format) {
            format!("has the format {}", earlier.format.name())
        } else if earlier.columns.as_ref().is_some_and(|columns| !self.fields.agree_with(columns)) {
            "has other fields".to_owned()
        } else {
            let is_confirmed = earlier.logql == new.logql && !new.logql_has_gap;
            return Ok(Manifest { logql_has_gap: earlier.logql_has_gap && !is_confirmed, ..earlier });
        };
        Err(Failure::Usage(format!("the export in {} {difference}; choose another place, or empty this one", self.out)))
    }

    fn tell(&self, manifest: &Manifest, totals: &Totals) -> io::Result<()> {
        for (field, count) in &manifest.misfits {
            let kind = manifest.columns.iter().flatten().find(|column| column.field == *field);
            warn(&format!(
                "values of {field} that are not of the type {}: {}. Their cells are null, and the column attributes has \
                 their text; --field {field}:TYPE chooses the type for a new export",
                kind.map_or("", |column| column.kind.name()),
                human_count(*count),
            ));
        }
        let Totals { records, files, written, unchanged, .. } = *totals;
        let [records, files, written, unchanged] = [records, files, written, unchanged].map(human_count);
        let verdict = if manifest.complete { "complete" } else { "INCOMPLETE" };
        writeln!(
            stdout(),
            "The export in {} is {verdict} from {} to {}.\nRecords: {records}. Files: {files}. Hours written: {written}, \
             unchanged: {unchanged}.",
            self.out,
            manifest.from,
            manifest.to,
        )
    }
}

fn format_named(name: String) -> Format {
    FORMATS.into_iter().find(|format| format.name() == name).expect("clap accepts only these names")
}

const FORMATS: [Format; 3] = [Format::Parquet, Format::Jsonl, Format::Csv];
const EXAMPLES: &str = "\
Examples:
  # the last week of an app, with a column for each frequent field
  logmesh export '{app=\"web\"}' --since 7d --out web-logs
  # the same again: writes only the hours that are new, or have late records or deletions
  logmesh export '{app=\"web\"}' --since 7d --out web-logs
  # chosen fields, into a bucket
  logmesh export '{app=\"web\"} | json' --field status:int,path,took:duration --out s3://lake/web
  # for a spreadsheet
  logmesh export 'card declined' --since 1d --format csv --out declined

The exit code is 4 if records may be missing, for example because a node is away. Run the command again later.";
