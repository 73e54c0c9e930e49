//! The flags of commands that use a directory or a bucket.

use std::ffi::OsStr;
use std::path::PathBuf;

use clap::Args;
use clap::builder::TypedValueParser;
use clap::error::ErrorKind;
use logmesh_bucket::{Access, Bucket, BucketError, Location};

use super::Failure;

/// How to reach a bucket. Keys have no flags, because other users can see the arguments of a process.
#[derive(Clone, Debug, Args)]
pub(super) struct BucketFlags {
    /// The address of an S3 server other than AWS [default: $AWS_ENDPOINT_URL]
    #[arg(long, value_name = "URL", help_heading = HEADING)]
    s3_endpoint: Option<String>,
    /// The region of the bucket [default: $AWS_REGION, or us-east-1]
    #[arg(long, value_name = "REGION", help_heading = HEADING)]
    s3_region: Option<String>,
    /// A file with the keys [default: $AWS_ACCESS_KEY_ID and $AWS_SECRET_ACCESS_KEY, or ~/.aws/credentials]
    #[arg(long, value_name = "FILE", help_heading = HEADING)]
    s3_credentials_file: Option<PathBuf>,
    /// The profile in the file with the keys [default: $AWS_PROFILE, or default]
    #[arg(long, value_name = "NAME", help_heading = HEADING)]
    s3_profile: Option<String>,
    /// A PEM file with the authority of the server's certificate [default: $AWS_CA_BUNDLE, or those of this host]
    #[arg(long, value_name = "FILE", help_heading = HEADING)]
    s3_ca_file: Option<PathBuf>,
    /// Without keys, ask the cloud's metadata service for those of this host's role
    #[arg(long, help_heading = HEADING)]
    s3_allow_metadata: bool,
}

/// Parses a location. Unlike clap's own parser, it does not print a wrong value, which may contain a password.
#[derive(Clone, Copy, Debug)]
pub(super) struct LocationParser;

impl BucketFlags {
    /// Opens a location. Sends nothing, and creates nothing.
    pub(super) fn open(&self, location: &Location) -> Result<Bucket, Failure> {
        if self.s3_endpoint.is_some() && matches!(location, Location::Directory(_)) {
            return Err(Failure::Usage(format!(
                "{location} is a directory; with --s3-endpoint, write s3://BUCKET/PREFIX"
            )));
        }
        Bucket::open(location, &self.access()).map_err(|error| Failure::Usage(error.to_string()))
    }

    /// Returns the settings of the environment, with the flags in their place.
    pub(super) fn access(&self) -> Access {
        let (flags, usual) = (self.clone(), Access::from_environment());
        Access {
            endpoint: flags.s3_endpoint.or(usual.endpoint),
            region: flags.s3_region.or(usual.region),
            credentials_file: flags.s3_credentials_file,
            keys: usual.keys.filter(|_| flags.s3_profile.is_none()),
            profile: flags.s3_profile.or(usual.profile),
            ca_file: flags.s3_ca_file.or(usual.ca_file),
            allows_metadata: flags.s3_allow_metadata,
            ..usual
        }
    }
}

impl TypedValueParser for LocationParser {
    type Value = Location;

    fn parse_ref(
        &self,
        command: &clap::Command,
        _: Option<&clap::Arg>,
        value: &OsStr,
    ) -> Result<Location, clap::Error> {
        let Some(text) = value.to_str() else { return Ok(Location::Directory(value.into())) };
        text.parse().map_err(|error: BucketError| command.clone().error(ErrorKind::ValueValidation, error))
    }
}

const HEADING: &str = "S3";
