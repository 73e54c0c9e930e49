//! Imitates the storage classes and the Object Lock of AWS in front of any S3 server. Keys must need no escaping.

use std::collections::BTreeMap;

/// The settings of a bucket.
#[derive(Default)]
pub(super) struct Rules {
    /// The objects that a lifecycle rule has moved, by their keys.
    pub(super) classes: BTreeMap<String, Class>,
    pub(super) lock: Option<Lock>,
    pub(super) hides_copies: bool,
}

/// A storage class with its name.
#[derive(Clone, Copy, Debug)]
pub enum Class {
    /// Reads are refused.
    Cold(&'static str),
    /// Reads succeed, because the class allows that or the objects are restored.
    Readable(&'static str),
}

/// The response of a bucket with Object Lock to a deletion. With either, uploads need a checksum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lock {
    /// The bucket reports that it has only added a delete marker, as AWS does.
    Marks,
    /// The bucket refuses the deletion.
    Refuses,
}

impl Rules {
    /// Returns the status, the code and the message if the bucket refuses a request.
    pub(super) fn refusal(
        &mut self,
        method: &str,
        target: &str,
        head: &str,
    ) -> Option<(u16, &'static str, &'static str)> {
        let key = target.splitn(3, '/').nth(2).unwrap_or_default();
        let has_checksum = ["content-md5: ", "x-amz-checksum-"].iter().any(|name| head.to_lowercase().contains(name));
        match method {
            "GET" if matches!(self.classes.get(key), Some(Class::Cold(_))) => {
                Some((403, "InvalidObjectState", "The operation is not valid for the object's storage class"))
            }
            "PUT" if self.lock.is_some() && !has_checksum => {
                Some((400, "InvalidRequest", "Content-MD5 OR x-amz-checksum- HTTP header is required with Object Lock"))
            }
            "DELETE" if self.lock == Some(Lock::Refuses) => {
                Some((403, "AccessDenied", "Access Denied because object protected by object lock."))
            }
            "PUT" | "DELETE" => {
                self.classes.remove(key);
                None
            }
            _ => None,
        }
    }

    /// Returns the head and the body of the server's answer as the bucket would send them.
    pub(super) fn amend(&self, method: &str, target: &str, head: String, body: Vec<u8>) -> (String, Vec<u8>) {
        if self.hides_copies && target.contains("?replication") {
            let body = "<ReplicationConfiguration><Rule><Destination></Destination></Rule></ReplicationConfiguration>";
            let head = "HTTP/1.1 200 OK\r\nconnection: close\r\nx-guploader-uploadid: 1";
            return (format!("{head}\r\ncontent-length: {}\r\n\r\n", body.len()), body.into());
        } else if method == "DELETE" && self.lock == Some(Lock::Marks) {
            return (head.replacen("\r\n", "\r\nx-amz-delete-marker: true\r\n", 1), body);
        } else if self.classes.is_empty() || !target.contains("list-type=2") {
            return (head, body);
        }
        let with_class = |object: &str| {
            let key = object.split_once("<Key>").and_then(|(_, rest)| rest.split_once('<'));
            match key.and_then(|(key, _)| self.classes.get(key)) {
                Some(Class::Cold(name) | Class::Readable(name)) => object.replace(">STANDARD<", &format!(">{name}<")),
                None => object.to_owned(),
            }
        };
        let page: String = String::from_utf8_lossy(&body).split_inclusive("</Contents>").map(with_class).collect();
        (head.replace(&format!(": {}\r\n", body.len()), &format!(": {}\r\n", page.len())), page.into())
    }
}
