//! Tests the S3 client against scripted servers on loopback. `tests/e2e/storage/buckets.rs` uses real servers.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use super::S3;
use crate::{Access, Bucket, BucketError, Patience};

/// A server that answers with a function of the number and the head of each request. An empty answer never comes.
struct Mock {
    url: String,
    requests: Arc<Mutex<Vec<String>>>,
}

impl Mock {
    fn start(answer: impl Fn(usize, &str) -> String + Send + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mock = Self { url: format!("http://{}", listener.local_addr().unwrap()), requests: Arc::default() };
        let requests = mock.requests.clone();
        std::thread::spawn(move || {
            let mut stalled = Vec::new();
            for (number, mut stream) in listener.incoming().flatten().enumerate() {
                let (mut reader, mut head) = (BufReader::new(&stream), String::new());
                let is_tls = reader.fill_buf().unwrap().first() == Some(&0x16);
                while !is_tls && reader.read_line(&mut head).unwrap() > 2 {}
                let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
                reader.read_exact(&mut vec![0; length.map_or(0, |text| text.parse().unwrap())]).unwrap();
                requests.lock().push(head.clone());
                match answer(number, &head) {
                    text if text.is_empty() => stalled.push(stream),
                    text => drop(stream.write_all(text.as_bytes())),
                }
            }
        });
        mock
    }

    fn last(&self) -> String {
        self.requests.lock().last().cloned().unwrap_or_default()
    }
}

fn response(status: u16, body: &str) -> String {
    let headers = "connection: close\r\netag: \"1\"\r\nlast-modified: Thu, 01 Jan 2026 00:00:00 GMT";
    format!("HTTP/1.1 {status} X\r\n{headers}\r\ncontent-length: {}\r\n\r\n{body}", body.len())
}

/// Returns an error that quotes the request, as those of AWS do.
fn refusal(status: u16, code: &str, head: &str) -> String {
    response(status, &format!("<Error><Code>{code}</Code><Message>{head}</Message><Region>eu-north-1</Region></Error>"))
}

/// Returns the access to a server with these variables. Even the metadata address is that server.
fn access(server: &Mock, variables: &[(&str, &str)]) -> Access {
    let addresses = [("AWS_ENDPOINT_URL", &*server.url), ("AWS_EC2_METADATA_SERVICE_ENDPOINT", &*server.url)];
    let value =
        |name: &str| variables.iter().chain(&addresses).find(|pair| pair.0 == name).map(|pair| pair.1.to_owned());
    let patience = Patience { timeout: Duration::from_secs(30), retry_for: Duration::ZERO };
    Access { patience, ..Access::from_variables(value) }
}

fn open(access: &Access) -> Result<Bucket, BucketError> {
    Bucket::open(&"s3://logs/mesh".parse().unwrap(), access)
}

const KEYS: &[(&str, &str)] = &[
    ("AWS_ACCESS_KEY_ID", "hidden-id"),
    ("AWS_SECRET_ACCESS_KEY", "hidden-secret"),
    ("AWS_SESSION_TOKEN", "hidden-token"),
];

#[tokio::test]
async fn refusals_say_what_to_do_and_show_no_key() {
    for (status, code, kind, advice) in [
        (403, "InvalidAccessKeyId", "Denied", "check the key"),
        (403, "SignatureDoesNotMatch", "Denied", "check the secret"),
        (400, "ExpiredToken", "Denied", "renew"),
        (403, "AccessDenied", "Denied", "s3:GetObject"),
        (403, "RequestTimeTooSkewed", "Invalid", "set the time"),
        (400, "AuthorizationHeaderMalformed", "Invalid", "set the region to eu-north-1"),
        (301, "PermanentRedirect", "Invalid", "set the region to eu-north-1"),
        (404, "NoSuchBucket", "NoLocation", "create it"),
        (404, "", "NoLocation", "check the endpoint"),
        (404, "NoSuchKey", "NotFound", "does not exist"),
        (403, "InvalidObjectState", "Cold", "lifecycle rule"),
        (409, "ObjectLockedByBucketPolicy", "Denied", "Object Lock"),
        (403, "QuotaExceeded", "Full", "quota"),
        (503, "SlowDown", "Unreachable", "later"),
        (400, "hidden-id", "Other", "S3 port"),
    ] {
        let server = Mock::start(move |_, head| refusal(status, code, head));
        let access = access(&server, KEYS);
        let bucket = open(&access).unwrap();
        for error in [bucket.get("a").await.unwrap_err(), bucket.put("a", "x".into()).await.unwrap_err()] {
            let shown = format!("{error:?} {bucket:?} {access:?} {:?}", access.keys);
            assert!(shown.starts_with(kind) && shown.contains(advice) && shown.contains("s3://logs/mesh/a"), "{shown}");
            assert!(!shown.contains("hidden") && server.last().contains("hidden-token"), "{shown}");
        }
    }
}

#[tokio::test]
async fn only_transient_failures_are_retried() {
    let server = Mock::start(|number, head| match number {
        0 => refusal(503, "SlowDown", head),
        1 => response(200, "whole").replace("whole", "wh"),
        2 => response(200, "whole"),
        _ => refusal(403, "AccessDenied", head),
    });
    let bucket = open(&access(&server, KEYS)).unwrap().with_patience(Patience::PATIENT);
    assert_eq!(bucket.get("a").await.unwrap(), "whole");
    assert!(matches!(bucket.delete("a").await, Err(BucketError::Denied(_))));
    let counts = bucket.counts();
    assert_eq!((counts.gets, counts.deletes, counts.failures, counts.bytes_read), (3, 1, 3, 5));
}

#[tokio::test]
async fn a_silent_server_is_unreachable() {
    let server = Mock::start(|_, _| String::new());
    let patience = Patience { timeout: Duration::from_millis(50), retry_for: Duration::ZERO };
    let error = open(&access(&server, KEYS)).unwrap().with_patience(patience).list("").await.unwrap_err();
    assert!(error.is_transient() && error.to_string().contains("within 50ms"), "{error}");
}

#[tokio::test]
async fn another_kind_of_server_is_no_empty_bucket() {
    for body in [
        "<html><body>Sign in</body></html>",
        "",
        "<ListBucketResult><IsTruncated>true</IsTruncated></ListBucketResult>",
        "<ListBucketResult><IsTruncated>true</IsTruncated><NextContinuationToken></NextContinuationToken></ListBucketResult>",
    ] {
        let server = Mock::start(move |_, _| response(200, body));
        let error = open(&access(&server, KEYS)).unwrap().list("").await.unwrap_err();
        assert!(error.to_string().contains("not a listing"), "{error}");
    }
}

#[tokio::test]
async fn a_listing_follows_its_pages_until_its_bound_and_skips_folders() {
    let server = Mock::start(|_, head| {
        let (keys, next) = match head.contains("continuation-token=next") {
            false => (["mesh/", "mesh/a/", "mesh/a/1"], "<NextContinuationToken>next</NextContinuationToken>"),
            true => (["mesh/a/2", "mesh/b", "mesh/c"], ""),
        };
        let rest = "<Size>0</Size><LastModified>2026-01-01T00:00:00Z</LastModified>";
        let objects = keys.map(|key| format!("<Contents><Key>{key}</Key>{rest}</Contents>")).concat();
        response(200, &format!("<ListBucketResult>{objects}{next}</ListBucketResult>"))
    });
    for (before, names, pages) in [("", "a/1 a/2 b c", 2), ("b", "a/1 a/2", 2), ("0", "", 1)] {
        let bucket = open(&access(&server, KEYS)).unwrap();
        let found: Vec<_> =
            bucket.list_between("", "", before).await.unwrap().into_iter().map(|one| one.name).collect();
        assert_eq!((found.join(" ").as_str(), bucket.counts().lists), (names, pages));
    }
}

#[tokio::test]
async fn a_listing_has_the_storage_classes_and_is_whole_or_fails() {
    let object = |(at, class): (usize, &str)| {
        let rest = "<Size>1</Size><LastModified>2026-01-01T00:00:00Z</LastModified>";
        format!("<Contents><Key>mesh/{at}&amp;</Key>{rest}<StorageClass>{class}</StorageClass></Contents>")
    };
    let classes = ["STANDARD", "GLACIER", "", "GLACIER_IR", "INTELLIGENT_TIERING"];
    let objects: String = classes.into_iter().enumerate().map(object).collect();
    let server = Mock::start(move |number, head| match number {
        0 => refusal(200, "InternalError", head),
        1 => response(200, &format!("<ListBucketResult>{objects}</ListBucketResult>")),
        _ => response(200, &format!("<ListBucketResult>{objects}")),
    });
    let bucket = open(&access(&server, KEYS)).unwrap().with_patience(Patience::PATIENT);
    let listed = bucket.list("").await.unwrap();
    assert_eq!(Vec::from_iter(listed.iter().map(|it| it.may_be_cold())), [false, true, false, false, true]);
    assert_eq!(listed[3].storage_class.as_deref(), Some("GLACIER_IR"));
    bucket.list("").await.unwrap_err();
}

#[tokio::test]
async fn uploads_have_a_signed_checksum_and_an_error_in_a_200_is_retried() {
    let server = Mock::start(|number, head| match number {
        1 => response(200, "<InitiateMultipartUploadResult><UploadId>1</UploadId></InitiateMultipartUploadResult>"),
        3 => refusal(200, "InternalError", head),
        4 => response(200, "<?xml version=\"1.0\"?>  "),
        5 => response(200, "<CompleteMultipartUploadResult><ETag>1</ETag></CompleteMultipartUploadResult>"),
        _ => response(200, ""),
    });
    let s3 = S3::open("logs", "", &access(&server, KEYS), Arc::default()).unwrap();
    let mut file = tempfile::tempfile().unwrap();
    file.write_all(b"abc").unwrap();
    s3.put(Patience::QUICK, "a", "abc".into()).await.unwrap();
    s3.put_multipart(Patience::PATIENT, &"a".into(), &Arc::new(file), 3).await.unwrap();
    let requests = server.requests.lock();
    for upload in [&requests[0], &requests[2]] {
        // The sum is from RFC 1321, appendix A.5.
        assert!(
            upload.contains("content-md5: kAFQmDzST7DWlj99KOF/cg==") && upload.contains("content-md5;"),
            "{upload}"
        );
    }
    assert_eq!(requests.len(), 6);
}

#[tokio::test]
async fn a_web_identity_needs_no_setting_and_its_failures_are_explained() {
    let keys = "<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials><AccessKeyId>pod-id\
        </AccessKeyId><SecretAccessKey>s</SecretAccessKey><SessionToken>t</SessionToken><Expiration>2999-01-01T00:00:00Z\
        </Expiration></Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>";
    let server = Mock::start(move |number, head| match number {
        0 => refusal(403, "AccessDenied", head),
        1 => refusal(400, "InvalidIdentityToken", head),
        2 => refusal(400, "Throttling", head),
        _ => response(200, keys),
    });
    let directory = tempfile::tempdir().unwrap();
    let token = directory.path().join("token");
    let variables = [
        ("AWS_WEB_IDENTITY_TOKEN_FILE", token.to_str().unwrap()),
        ("AWS_ROLE_ARN", "arn:aws:iam::1:role/logs"),
        ("AWS_ENDPOINT_URL_STS", &*server.url),
    ];
    let bucket = open(&access(&server, &variables)).unwrap();
    for (kind, advice) in [
        ("Denied", "cannot read the token"),
        ("Denied", "trust policy names the service account (403 AccessDenied)"),
        ("Denied", "400 InvalidIdentityToken"),
        ("Unreachable", "400 Throttling"),
    ] {
        let shown = format!("{:?}", bucket.get("a").await.unwrap_err());
        assert!(shown.starts_with(kind) && shown.contains(advice) && !shown.contains("hidden"), "{shown}");
        std::fs::write(&token, "hidden-token").unwrap();
    }
    assert!(server.last().contains("WebIdentityToken=hidden-token"), "{}", server.last());
    bucket.get("a").await.unwrap();
    assert!(server.last().contains("Credential=pod-id/"), "{}", server.last());
}

#[tokio::test]
async fn an_endpoint_without_a_scheme_gets_no_plain_request() {
    let server = Mock::start(|_, _| response(400, ""));
    let access = Access { endpoint: Some(server.url.replace("http://", "")), ..access(&server, KEYS) };
    let error = open(&access).unwrap().check().await.unwrap_err();
    assert!(error.to_string().contains("begin the endpoint with http://"), "{error}");
    assert_eq!(*server.requests.lock(), [""]);
}

#[tokio::test]
async fn a_rotated_file_is_read_again() {
    let server = Mock::start(|_, _| response(200, "x"));
    let file = tempfile::NamedTempFile::new().unwrap();
    let profile = |id: &str| format!("[logs]\naws_access_key_id = {id}\naws_secret_access_key = s\n");
    std::fs::write(&file, profile("first")).unwrap();
    let variables = [("AWS_SHARED_CREDENTIALS_FILE", file.path().to_str().unwrap()), ("AWS_PROFILE", "logs")];
    let bucket = open(&access(&server, &variables)).unwrap();
    for (text, id) in [(profile("first"), "first"), ("[logs]\n".into(), "first"), (profile("second"), "second")] {
        std::fs::write(&file, text).unwrap();
        bucket.get("a").await.unwrap();
        assert!(server.last().contains(&format!("Credential={id}/")), "{}", server.last());
    }
    let error = open(&access(&server, &[variables[0], ("AWS_PROFILE", "other")])).unwrap_err();
    assert!(error.to_string().contains("for the profile \"other\""), "{error}");
}

#[tokio::test]
async fn the_metadata_service_is_asked_only_if_that_is_allowed_and_keys_are_missing() {
    let role = r#"{"AccessKeyId":"role-id","SecretAccessKey":"s","Token":"t","Expiration":"2999-01-01T00:00:00Z"}"#;
    let server = Mock::start(move |_, head| response(200, if head.contains("credentials/x") { role } else { "x" }));
    let error = open(&access(&server, &[])).unwrap_err();
    assert!(error.to_string().contains("there are no credentials; set AWS_ACCESS_KEY_ID"), "{error}");
    let allowing = |variables| Access { allows_metadata: true, ..access(&server, variables) };
    let error = open(&allowing(&KEYS[..1])).unwrap_err();
    assert!(error.to_string().contains("no AWS_SECRET_ACCESS_KEY"), "{error}");
    open(&allowing(KEYS)).unwrap().get("a").await.unwrap();
    assert_eq!(server.requests.lock().len(), 1);

    open(&allowing(&[])).unwrap().get("a").await.unwrap();
    assert!(server.requests.lock()[1].starts_with("PUT /latest/api/token"));
    assert!(server.last().contains("Credential=role-id/"), "{}", server.last());
}
