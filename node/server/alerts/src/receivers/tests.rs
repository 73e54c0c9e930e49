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
