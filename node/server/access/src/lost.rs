//! Decides whether `node.replace` names a node that can be replaced. Nodes and `logmesh join` use the same code.

use logmesh_api::members::{NamedMember, SHORT_ID_CHARS};
use logmesh_protocol::id::NodeId;
use logmesh_settings::config::nearest;
use thiserror::Error;

/// Why a node cannot take the place of another.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ReplaceError {
    /// No member has this name or id.
    #[error("--replace (node.replace): no member has the name or id {wanted:?}; {advice}")]
    Unknown {
        /// The name or id.
        wanted: String,
        /// The nearest name, and the members that are away.
        advice: String,
    },
    /// The member is not lost.
    #[error("--replace (node.replace): {wanted} is running, and only a lost node can be replaced; {advice}")]
    Running {
        /// The name or id.
        wanted: String,
        /// The nearest name, and the members that are away.
        advice: String,
    },
    /// Several members have this name.
    #[error("--replace (node.replace): several members have this name: {0}; use the id in brackets")]
    Ambiguous(String),
}

/// Returns the only member with the name, short id or id `wanted` that is not running.
pub fn find_lost<'a>(wanted: &str, members: &'a [NamedMember]) -> Result<&'a NamedMember, ReplaceError> {
    let called = members.iter().filter(|member| member.is_called(wanted));
    let (running, found): (Vec<_>, Vec<_>) = called.partition(|member| member.is_running);
    let (advice, wanted) = (advice(wanted, members), wanted.to_owned());
    match found[..] {
        [] if running.is_empty() => Err(ReplaceError::Unknown { wanted, advice }),
        [] => Err(ReplaceError::Running { wanted, advice }),
        [member] => Ok(member),
        _ => Err(ReplaceError::Ambiguous(list(&found))),
    }
}

/// Tells whether `text` has the form of an id or a short id.
pub fn may_be_id(text: &str) -> bool {
    text.parse::<NodeId>().is_ok()
        || (text.len() == SHORT_ID_CHARS && text.bytes().all(|byte| byte.is_ascii_alphanumeric()))
}

fn advice(wanted: &str, members: &[NamedMember]) -> String {
    let (running, away): (Vec<_>, Vec<_>) = members.iter().partition(|member| member.is_running);
    let nearest_of = |members: &[&NamedMember]| {
        let names = members.iter().flat_map(|member| [member.name.as_str(), member.short()]);
        nearest(wanted, names.filter(|name| *name != wanted && !name.is_empty())).map(str::to_owned)
    };
    let is_known = members.iter().any(|member| member.is_called(wanted));
    let suggestion = match (nearest_of(&away), nearest_of(&running).filter(|_| !is_known)) {
        (Some(name), _) => format!("did you mean {name}? "),
        (None, Some(name)) => format!("the nearest name is {name}, but that node is running. "),
        (None, None) => "check it with `logmesh status`. ".to_owned(),
    };
    let away = if away.is_empty() { "none".to_owned() } else { list(&away) };
    format!("{suggestion}Members that are away: {away}. To join as a further node, remove the setting")
}

fn list(members: &[&NamedMember]) -> String {
    let named = members.iter().take(LISTED_MAX).map(|member| format!("{} ({})", member.name, member.short()));
    named.collect::<Vec<_>>().join(", ")
}

/// Maximum number of members that a message lists.
const LISTED_MAX: usize = 20;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_one_lost_member_can_be_replaced() {
        let node = |byte| NodeId::from_bytes([byte; 32]);
        let members = [
            (1, "web-1", true),
            (2, "web-2", false),
            (3, "twin", true),
            (4, "twin", false),
            (5, "cache", true),
            (6, "lost", false),
            (7, "lost", false),
        ]
        .map(|(id, name, is_running)| NamedMember::new(node(id), Some(&name.to_owned()), is_running));
        for wanted in ["web-2", &node(2).short(), &node(2).to_string()] {
            assert_eq!(find_lost(wanted, &members).map(|member| member.name.as_str()), Ok("web-2"));
        }
        assert_eq!(find_lost("twin", &members).map(NamedMember::short), Ok(&*node(4).short()));
        for (wanted, said) in [
            ("web2", "did you mean web-2?"),
            ("web-3", "did you mean web-2?"),
            ("Web-2", "did you mean web-2?"),
            ("web-1", "web-1 is running, and only a lost node can be replaced; did you mean web-2?"),
            (&node(5).short(), "is running"),
            (&node(2).short()[1..], &format!("did you mean {}?", node(2).short())),
            ("cahce", "the nearest name is cache, but that node is running"),
            ("web-2.example.org", "Members that are away: web-2 ("),
            ("lost", &format!("this name: lost ({})", node(6).short())),
        ] {
            let error = find_lost(wanted, &members).unwrap_err().to_string();
            assert!(error.contains(said), "{wanted}: {error}");
        }
    }
}
