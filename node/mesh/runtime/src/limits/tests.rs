//! Tests of the limits with a paused clock.

use futures::FutureExt;
use logmesh_protocol::record::Labels;
use tokio::time::advance;

use super::*;

/// Pushes ten records to each stream, written like `app=a,id=1`. Returns the remaining labels of the changed streams.
fn push(tenant: &Tenant, streams: &[&str]) -> Result<Vec<String>, Exceeded> {
    let pair = |pair: &str| pair.split_once('=').map(|(name, value)| (name.to_owned(), value.to_owned()));
    let arrival =
        |text: &&str| Arrival { labels: Labels::new(text.split(',').filter_map(pair)), bytes: 9, records: 10 };
    let moved = tenant.accept_streams(|| streams.iter().map(arrival).collect())?;
    Ok(moved.iter().map(|(_, moved)| moved.labels.to_string()).collect())
}

#[test]
fn the_most_specific_valid_value_applies() {
    let limiter = Limiter::with_rows(&[
        ("query.series_max", "7"),
        ("query.series_max/own", "9"),
        ("query.series_max/invalid", "0"),
        ("limits.bytes_per_second", "1KiB"),
        ("limits.bytes_per_second/own", "none"),
    ]);
    let values =
        |name| [Limit::Series, Limit::ByteRate, Limit::LineBytes].map(|at| limiter.tenant(name).values.value(at));
    assert_eq!(values("own"), [Some(9), None, Some(1 << 20)]);
    assert_eq!(values("other"), [Some(7), Some(1024), Some(1 << 20)]);
    assert_eq!(values("invalid"), values("other"));
    assert_eq!(limiter.readers(&["own".to_owned(), "other".to_owned()]).max(Limit::Series), 7);
}

#[tokio::test(start_paused = true)]
async fn a_tenant_that_sends_ten_times_its_rate_gets_its_rate() {
    let limiter = Limiter::with_rows(&[("limits.records_per_second", "100")]);
    let mut records = 0;
    for _ in 0..10_000 {
        let tenant = limiter.tenant("a");
        if tenant.check_push().is_ok() {
            tenant.charge_push(1, 10);
            records += 10;
        }
        advance(Duration::from_millis(10)).await;
    }
    assert_eq!(records, 100 * 100 + 200);
}

#[tokio::test(start_paused = true)]
async fn a_retry_succeeds_after_the_announced_time() {
    let limiter = Limiter::with_rows(&[("limits.bytes_per_second", "100")]);
    let tenant = limiter.tenant("a");
    tenant.charge_push(1050, 1);
    assert_eq!(limiter.tenant("b").check_push(), Ok(()));
    advance(tenant.check_push().unwrap_err().retry_after.unwrap() - Duration::from_secs(1)).await;
    assert!(tenant.start_decoding().await.is_err());
    advance(Duration::from_secs(1)).await;
    assert_eq!(tenant.check_push(), Ok(()));
}

#[tokio::test(start_paused = true)]
async fn a_refused_push_uses_up_nothing() {
    let rows = [("limits.active_streams_max", "2"), ("limits.stream_records_per_second", "5")];
    let tenant = &Limiter::with_rows(&rows).tenant("a");
    assert!(push(tenant, &["app=a", "app=b", "app=c"]).is_err());
    assert!(push(tenant, &["app=c"]).is_ok());
    assert!(push(tenant, &["app=a", "app=c"]).is_err());
    assert!(push(tenant, &["app=b"]).is_ok());
    assert!(push(tenant, &["app=a"]).is_err());
    advance(ACTIVE_FOR).await;
    assert!(push(tenant, &["app=a", "app=d"]).is_ok());
}

#[tokio::test(start_paused = true)]
async fn only_new_values_of_a_full_label_are_moved() {
    let tenant = &Limiter::with_rows(&[("limits.label_values_max", "2")]).tenant("a");
    let moved = push(tenant, &["app=a,id=1", "app=a,id=2", "app=a,id=3", "app=b,id=1", "id=4"]).unwrap();
    assert_eq!(moved, [r#"{app="a"}"#, r#"{logmesh_overflow="true"}"#]);
    advance(ACTIVE_FOR).await;
    assert_eq!(push(tenant, &["id=5", "id=6"]), Ok(vec![]));
}

#[test]
fn one_label_cannot_use_up_the_active_streams() {
    let tenant = &Limiter::with_rows(&[("limits.active_streams_max", "100")]).tenant("a");
    for id in 0..1000 {
        push(tenant, &[&format!("app=a,id={id}"), &format!("app=b,id={id}")]).unwrap();
    }
    assert_eq!(push(tenant, &["app=new"]), Ok(vec![]));
}

#[tokio::test(start_paused = true)]
async fn a_bounded_number_of_queries_waits_for_the_tenants_concurrency() {
    let readers = Limiter::with_rows(&[("query.tenant_concurrency", "1")]).readers(&["a".to_owned()]);
    let start = || Box::pin(tokio::task::unconstrained(readers.start_query(Instant::now() + SWEEP_INTERVAL)));
    let running = start().await.unwrap();
    let mut waiting: Vec<_> = (0..tenant::WAITING_MAX).map(|_| start()).collect();
    assert!(waiting.iter_mut().all(|query| query.now_or_never().is_none()));
    assert!(start().now_or_never().unwrap().is_err());
    drop(running);
    let _running = waiting.remove(0).await.unwrap();
    let refused = waiting.remove(0).await.unwrap_err();
    assert!(refused.retry_after.is_some() && refused.to_string().contains("query.tenant_concurrency is 1"));
}

#[tokio::test(start_paused = true)]
async fn tenants_and_their_counters_are_bounded() {
    let limiter = Limiter::with_rows(&[]);
    let _tail = limiter.tenant("tailing").start_tail().unwrap();
    for number in 0..TENANTS_MAX + 5 {
        limiter.readers(&[number.to_string()]).check_entries("limit", u32::MAX).unwrap_err();
    }
    assert_eq!(limiter.state.lock().tenants.len(), TENANTS_MAX);
    assert_eq!(limiter.metrics.render().matches("limit_refusals_total{").count(), 1001);
    advance(ACTIVE_FOR).await;
    limiter.tenant("new");
    assert_eq!(limiter.state.lock().tenants.len(), 2);
}
