//! A directory and a real S3 server behave alike, also with odd names, long listings and faults.

use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use logmesh_bucket::{Access, Bucket, BucketError, Keys, Listed, Patience};

use crate::harness::s3::{Fault, is_seaweedfs, wait};
use crate::harness::{Certificate, S3, Weight};

#[test]
fn objects_are_written_read_listed_and_deleted() {
    let _turn = Weight::Light.turn();
    let (s3, directory) = (S3::start(), tempfile::tempdir().unwrap());
    s3.put("mesh-2/a/other", b"next to the prefix");
    for prefix in ["mesh", "a b/ü+%20&=#;~'*<x>"] {
        for location in [s3.location(prefix), format!("{}/{prefix}", directory.path().display())] {
            wait(check_objects(&open(&location, &s3.access())));
        }
    }
    assert_eq!(s3.keys(""), ["mesh-2/a/other"]);
}

async fn check_objects(bucket: &Bucket) {
    bucket.create().await.unwrap();
    let all = ["a-b", "a/b/c", "a/b/d e+%2F?#ü", "a/empty", "ab/date=2026-01-01/x"];
    for name in all {
        bucket.put(name, "old".into()).await.unwrap();
        bucket.put(name, if name == "a/empty" { Bytes::new() } else { name.into() }).await.unwrap();
    }
    assert_eq!(names(bucket.list("").await), all, "{bucket:?}");
    assert_eq!(names(bucket.list("a").await), all[1..4]);
    assert_eq!(names(bucket.list("a/b/").await), all[1..3]);
    assert!(names(bucket.list("a-b").await).is_empty() && names(bucket.list("none").await).is_empty());
    assert_eq!(bucket.list("ab").await.unwrap()[0].bytes, all[4].len() as u64);
    assert_eq!(bucket.directories("").await.unwrap(), ["a", "ab"]);
    assert_eq!(bucket.directories("a").await.unwrap(), ["b"]);

    assert_eq!(bucket.get(all[2]).await.unwrap(), all[2]);
    assert_eq!(bucket.get("a/empty").await.unwrap(), "");
    assert_eq!(bucket.get_range("a/b/c", 2..5).await.unwrap(), "b/c");
    for (name, range) in [("a/b/c", 2..6), ("a/b/c", 5..6), ("a/b/c", 9..10), ("a/empty", 0..1)] {
        let outcome = bucket.get_range(name, range.clone()).await;
        assert!(matches!(outcome, Err(BucketError::CutShort(_))), "{name} {range:?}: {outcome:?}");
    }
    for name in ["", "../x", "a//b", "/a", "a/", "a\nb"] {
        assert!(matches!(bucket.put(name, "x".into()).await, Err(BucketError::Invalid(_))), "{name}");
    }
    for name in all.into_iter().chain(["never/written"]) {
        bucket.delete(name).await.unwrap();
        assert!(matches!(bucket.get(name).await, Err(BucketError::NotFound(_))), "{name}");
    }
    assert!(names(bucket.list("").await).is_empty());
}

#[test]
fn listings_have_more_than_one_page_and_any_bounds() {
    let _turn = Weight::Heavy.turn();
    let (s3, directory) = (S3::start(), tempfile::tempdir().unwrap());
    // moto needs 20 seconds for two pages.
    let count = if is_seaweedfs() { 1_030 } else { 120 };
    let all: Vec<String> =
        (0..count).map(|at| format!("v1/{}/{:02}/x{}", at / 100 + 10, at / 10 % 10, at % 10)).collect();
    for name in &all {
        let path = directory.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, "x").unwrap();
    }
    let buckets = [s3.location("mesh"), directory.path().display().to_string()].map(|text| open(&text, &s3.access()));
    let puts = stream::iter(&all).map(|name| buckets[0].put(name, "x".into()));
    wait(puts.buffer_unordered(4).try_collect::<()>()).unwrap();
    let texts =
        ["v", "v1/", "v1/1", "v1/10", "v1/10/", "v1/10/00", "v1/19/09/", "v1/19/09/x", "v1/19/09/x9", "v1/20", "w"];
    for bucket in &buckets {
        assert_eq!(names(wait(bucket.list("v1"))), all);
        for (after, before) in
            texts.map(|after| (after, "")).into_iter().chain([("v1/10/03/", "v1/11/"), ("", "v1/11")])
        {
            let is_inside = |name: &&String| name.as_str() > after && (before.is_empty() || name.as_str() < before);
            let found = names(wait(bucket.list_between("v1", after, before)));
            assert!(found.iter().eq(all.iter().filter(is_inside)), "{bucket:?} after {after}: {} names", found.len());
        }
    }
    for (after, before, pages) in [("", "", all.len().div_ceil(1_000)), ("v1/19/09/", "", 1), ("", "v1/11/", 1)] {
        s3.take_traffic();
        wait(buckets[0].list_between("v1", after, before)).unwrap();
        assert_eq!(s3.traffic().lists(), pages, "{after}..{before}");
    }
}

#[test]
fn a_file_is_uploaded_whole_or_in_parts() {
    let _turn = Weight::Light.turn();
    let (s3, file) = (S3::start(), tempfile::NamedTempFile::new().unwrap());
    let bucket = open(&s3.location(""), &s3.access());
    // The large file takes too long for `make test-all`.
    for (length, puts) in [(1_000, 1)].into_iter().chain(is_seaweedfs().then_some((81 << 20, 3))) {
        let mut bytes = vec![0; length];
        blake3::Hasher::new().finalize_xof().fill(&mut bytes);
        std::fs::write(&file, &bytes).unwrap();
        wait(bucket.put_file("file", file.path())).unwrap();
        assert_eq!(s3.take_traffic().puts(), puts);
        assert!(s3.get("file") == bytes);
    }
}

#[test]
fn faults_are_told_apart_and_outlasted() {
    let _turn = Weight::Alone.turn();
    let s3 = S3::start();
    let patient = open(&s3.location("mesh"), &s3.access());
    let hasty = |timeout| patient.with_patience(Patience { timeout, retry_for: Duration::ZERO });
    for (fault, seconds, kind) in [
        (Fault::Down, 30.0, "Unreachable"),
        (Fault::Busy, 30.0, "Unreachable"),
        (Fault::Full, 30.0, "Full"),
        (Fault::LostAnswers, 30.0, "Unreachable"),
        (Fault::Hang, 0.1, "Unreachable"),
    ] {
        s3.set_fault(fault);
        let error = wait(hasty(Duration::from_secs_f64(seconds)).put("a", "x".into())).unwrap_err();
        assert!(format!("{error:?}").starts_with(kind), "{fault:?}: {error:?}");
    }
    for fault in [Fault::Flaky(2), Fault::Slow(Duration::from_millis(50))] {
        s3.set_fault(fault);
        wait(patient.put("b", "whole".into())).unwrap();
        assert_eq!(wait(patient.get("b")).unwrap(), "whole");
    }
    assert_eq!(patient.counts().requests(), s3.traffic().requests.len() as u64);
}

#[test]
fn a_missing_bucket_and_wrong_keys_are_named() {
    let _turn = Weight::Light.turn();
    let s3 = S3::start();
    let missing = open("s3://no-such-bucket/mesh", &s3.access());
    for outcome in [wait(missing.check()), wait(missing.list("v1")).map(drop), wait(missing.get("a")).map(drop)] {
        assert!(matches!(&outcome, Err(BucketError::NoLocation(why)) if why.contains("create it")), "{outcome:?}");
    }
    let [(_, id), (_, secret), _] = s3.variables();
    let wrong = [(Keys::new("other", secret), "check the key"), (Keys::new(id, "other"), "check the secret")];
    // moto accepts all keys.
    for (keys, advice) in wrong.into_iter().filter(|_| is_seaweedfs()) {
        let bucket = open(&s3.location("mesh"), &Access { keys: Some(keys), ..s3.access() });
        for error in [wait(bucket.check()).unwrap_err(), wait(bucket.put("a", "x".into())).unwrap_err()] {
            assert!(matches!(&error, BucketError::Denied(why) if why.contains(advice)), "{error:?}");
            s3.assert_no_keys(&format!("{error:?}"));
        }
    }
}

#[test]
fn a_server_with_its_own_authority_needs_its_certificate() {
    let _turn = Weight::Light.turn();
    let directory = tempfile::tempdir().unwrap();
    let certificate = Certificate::generate(directory.path());
    let s3 = S3::start_secure(&certificate);
    let error = wait(open(&s3.location("mesh"), &s3.access()).check()).unwrap_err();
    assert!(matches!(&error, BucketError::Invalid(why) if why.contains("AWS_CA_BUNDLE")), "{error:?}");
    let bucket = open(&s3.location("mesh"), &Access { ca_file: Some(certificate.cert.clone().into()), ..s3.access() });
    wait(bucket.put("a", "secure".into())).unwrap();
    assert_eq!(wait(bucket.get("a")).unwrap(), "secure");
}

fn open(location: &str, access: &Access) -> Bucket {
    Bucket::open(&location.parse().unwrap(), access).unwrap()
}

fn names(listed: Result<Vec<Listed>, BucketError>) -> Vec<String> {
    listed.unwrap().into_iter().map(|listed| listed.name).collect()
}
