//! Checks definitions. No test here sends anything.

use super::*;
use crate::notifier::tests::receiver;

#[test]
fn a_wrong_definition_names_its_field_and_quotes_nothing() {
    let (mail, pager) = (|| receiver("r", Kind::Email), || receiver("r", Kind::PagerDuty));
    for (definition, expected) in [
        (NewReceiver { url: "smtp+plain://me@a.invalid:s3cret@127.0.0.1".into(), ..mail() }, "url: a password"),
        (NewReceiver { url: "smtp://s3cret@127.0.0.1".into(), ..mail() }, "url: write the login"),
        (NewReceiver { url: "smtp://me:s3cret@127.0.0.1".into(), ..mail() }, "from: name the sender"),
        (NewReceiver { to: Vec::new(), ..mail() }, "to: there must be"),
        (NewReceiver { to: vec!["a@a.invalid\r\nBcc: s3cret@a.invalid".into()], ..mail() }, "to: write"),
        (NewReceiver { from: Some("s3cret".into()), ..mail() }, "from: write"),
        (NewReceiver { ca: Some("s3cret".into()), ..mail() }, "ca: "),
        (NewReceiver { headers: vec!["Bcc: s3cret".into()], ..mail() }, "headers: "),
        (NewReceiver { routing_key: Some("s3cret".into()), ..pager() }, "routing_key: an integration key"),
        (NewReceiver { url: "http://receiver.invalid".into(), ..pager() }, "url: the key"),
        (NewReceiver { kind: Kind::Webhook, ..pager() }, "routing_key: only"),
    ] {
        let error = Receiver::new(&definition, Timestamp::default()).err().unwrap();
        assert!(error.starts_with(expected) && !error.contains("s3cret"), "{expected}: {error}");
    }
}

#[test]
fn a_row_of_an_earlier_kind_has_no_field_that_earlier_releases_refuse() {
    let row = serde_json::to_value(receiver("r", Kind::Webhook)).unwrap();
    let known = ["name", "kind", "url", "exact_url", "headers", "ca", "tenants", "matchers", "repeat"];
    assert!(row.as_object().unwrap().keys().all(|field| known.contains(&field.as_str())), "{row}");
}
