//! Explains the error responses of S3 and STS. It repeats only codes and regions, because the other fields can quote the access
//! key and the session token.

use super::address::is_word;
use crate::BucketError;

/// A response without success, or with an error in the body of a 200.
pub(super) struct Refusal<'a> {
    pub(super) status: u16,
    pub(super) body: &'a str,
    /// The header `x-amz-bucket-region`.
    pub(super) region: Option<&'a str>,
    /// Whether the request was for a listing.
    pub(super) is_listing: bool,
}

impl Refusal<'_> {
    pub(super) fn explain(&self) -> BucketError {
        let say = |advice: &str| self.say(advice);
        match (self.status, self.code()) {
            (_, "NoSuchBucket") => {
                BucketError::NoLocation(say("the bucket does not exist; create it, or check its name and the endpoint"))
            }
            (404, "NoSuchKey") if !self.is_listing => BucketError::not_found(),
            (_, "NoSuchUpload") => BucketError::Other(say("the server has ended the upload; run the command again")),
            (404, _) => {
                BucketError::NoLocation(say("the server does not know this bucket or path; check the endpoint"))
            }
            (416, _) => BucketError::cut_short(),
            (_, "RequestTimeTooSkewed" | "RequestExpired") => BucketError::Invalid(say(
                "the clocks of this host and the server differ too much; set the time, for example with NTP",
            )),
            (301 | 307, _)
            | (_, "AuthorizationHeaderMalformed" | "InvalidRegion" | "IllegalLocationConstraintException") => {
                BucketError::Invalid(say(&match self
                    .region
                    .filter(|region| is_word(region))
                    .or(field(self.body, "Region"))
                {
                    Some(region) => format!(
                        "the bucket is in another region; set the region to {region}, for example in AWS_REGION"
                    ),
                    None => "the bucket is in another region or at another endpoint; check both".into(),
                }))
            }
            (_, "InvalidAccessKeyId") => {
                BucketError::Denied(say("the server does not know the access key; check the key and the endpoint"))
            }
            (_, "SignatureDoesNotMatch") => {
                BucketError::Denied(say("the secret does not belong to the access key; check the secret"))
            }
            (_, "ExpiredToken" | "InvalidToken" | "TokenRefreshRequired") => {
                BucketError::Denied(say("the session token has expired or is wrong; renew the credentials"))
            }
            (_, "InvalidObjectState") => BucketError::Cold(say(
                "the object is in a storage class that cannot be read at once, such as Glacier; restore it in the bucket, and \
                 change the lifecycle rule that has moved it",
            )),
            (400..500, _) if self.is_locked() => BucketError::Denied(say(
                "Object Lock or a retention rule of the bucket protects the object; try again when its period has ended",
            )),
            (507, _)
            | (_, "QuotaExceeded" | "XMinioStorageFull" | "XMinioAdminBucketQuotaExceeded" | "InsufficientStorage") => {
                BucketError::Full(say("the bucket is full; free some space, or raise its quota"))
            }
            (401 | 403, _) | (200, "AccessDenied") => BucketError::Denied(say(
                "access is denied; check the keys, and that they may use s3:ListBucket, s3:GetObject, s3:PutObject and s3:DeleteObject",
            )),
            (429 | 503, _) | (_, "SlowDown") => {
                BucketError::Unreachable(say("the server is overloaded or unavailable; try again later"))
            }
            (200 | 408 | 500 | 502 | 504.., _) | (_, "RequestTimeout" | "OperationAborted" | "IncompleteBody") => {
                BucketError::Unreachable(say("the server has failed; try again later, or read its log"))
            }
            _ => BucketError::Other(say(
                "the server refuses the request; check that the endpoint is its S3 port, with the right scheme",
            )),
        }
    }

    /// Explains the response of a service that hands out the keys of a role.
    pub(super) fn explain_for_role(&self) -> BucketError {
        let denied = |advice| BucketError::Denied(self.say(advice));
        match (self.status, self.code()) {
            (429 | 500.., _) | (_, "Throttling" | "IDPCommunicationError") => {
                BucketError::Unreachable(self.say("the service is overloaded or has failed; try again later"))
            }
            (_, "AccessDenied") => denied(
                "access is denied; check AWS_ROLE_ARN, and that the role's trust policy names the service account",
            ),
            (_, "InvalidIdentityToken" | "IDPRejectedClaim" | "ExpiredToken" | "ExpiredTokenException") => {
                denied("the token is wrong or has expired; check its file, and the account's OIDC provider")
            }
            _ => denied("the request is refused"),
        }
    }

    /// Tells whether a lock is the reason. AWS and MinIO say so only in their free text.
    fn is_locked(&self) -> bool {
        let body = self.body.to_ascii_lowercase();
        ["protected by object lock", "worm protected", "objectlocked", "retentionpolicynotmet", "objectunderactivehold"]
            .iter()
            .any(|sign| body.contains(sign))
    }

    fn say(&self, advice: &str) -> String {
        format!("{advice} ({})", format!("{} {}", self.status, self.code()).trim_end())
    }

    fn code(&self) -> &str {
        field(self.body, "Code").filter(|code| code.chars().all(|c| c.is_ascii_alphabetic())).unwrap_or_default()
    }
}

/// Returns the text of the first XML element with this name, if it is one word.
pub(super) fn field<'a>(xml: &'a str, name: &str) -> Option<&'a str> {
    let (_, rest) = xml.split_once(&format!("<{name}>"))?;
    Some(rest.split_once('<')?.0.trim()).filter(|text| is_word(text))
}
