//! Replaces the ids of nodes by their names, in texts for people.

use logmesh_api::problems::{called, short};
use logmesh_api::status::Member;

use super::client::Client;
use super::output::{printable, warn};

/// The members whose name is known.
#[derive(Debug, Default)]
pub(super) struct NodeNames(Vec<Member>);

impl NodeNames {
    /// Asks a node for the names. If it does not answer, the ids stay.
    pub(super) fn of(client: &Client, tenant: Option<&str>) -> Self {
        let tenant = tenant.map(|tenant| ("X-Scope-OrgID", tenant));
        let answer = client.get("/logmesh/v1/members", &[], tenant.as_slice());
        Self::new(&answer.and_then(|answer| answer.json::<Vec<Member>>(client)).unwrap_or_default())
    }

    fn new(members: &[Member]) -> Self {
        Self(members.iter().filter(|member| !member.name.is_empty()).cloned().collect())
    }

    /// Returns the name of a node, with the end of its id if another has the name. Without a name, returns the latter.
    pub(super) fn name(&self, id: &str) -> String {
        printable(&match self.0.iter().find(|member| short(&member.node) == short(id)) {
            Some(member) if self.is_unique(member) => member.name.clone(),
            Some(member) => called(member),
            None => short(id).to_owned(),
        })
    }

    /// Returns a text with names in place of the ends of ids. An id stays beside a name that two members have, and in
    /// commands for them. Whole ids stay, as in the names of objects.
    pub(super) fn apply(&self, text: &str) -> String {
        let mut text = text.to_owned();
        for member in &self.0 {
            let (id, both) = (short(&member.node), called(member));
            if !text.contains(id) {
                continue;
            }
            if self.is_unique(member) {
                let replace = |piece: &str| match piece.trim_end_matches(is_border) == id {
                    true => piece.replacen(id, &member.name, 1),
                    false => piece.to_owned(),
                };
                text = text.replace(&both, id).split_inclusive(is_border).map(replace).collect();
            } else {
                text = text.replace(&format!("node {id}"), &format!("node {both}"));
            }
        }
        printable(&text)
    }

    fn is_unique(&self, member: &Member) -> bool {
        self.0.iter().filter(|other| other.name == member.name).count() == 1
    }
}

/// Prints the warnings of an answer.
pub(super) fn warn_with_names(client: &Client, tenant: Option<&str>, warnings: &[String]) {
    if !warnings.is_empty() {
        let names = NodeNames::of(client, tenant);
        warnings.iter().for_each(|warning| warn(&names.apply(warning)));
    }
}

fn is_border(letter: char) -> bool {
    !letter.is_ascii_alphanumeric()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_name_that_tells_the_node_replaces_its_id() {
        let members = [("xxAAAAAAAA", "web-1"), ("xxBBBBBBBB", "db"), ("xxCCCCCCCC", "db"), ("xxDDDDDDDD", "")];
        let members = members.map(|(node, name)| Member { node: node.into(), name: name.into(), ..Member::default() });
        let names = NodeNames::new(&members);
        assert_eq!(names.apply("AAAAAAAA, BBBBBBBB, DDDDDDDD"), "web-1, BBBBBBBB, DDDDDDDD");
        assert_eq!(names.apply("v1/xxAAAAAAAA-3f on (AAAAAAAA)"), "v1/xxAAAAAAAA-3f on (web-1)");
        assert_eq!([names.name("xxAAAAAAAA"), names.name("xxCCCCCCCC")], ["web-1", "db (CCCCCCCC)"]);
        assert_eq!(names.apply("node web-1 (AAAAAAAA): forget AAAAAAAA"), "node web-1: forget web-1");
        for text in ["node BBBBBBBB: forget BBBBBBBB", "node db (BBBBBBBB): forget BBBBBBBB"] {
            assert_eq!(names.apply(text), "node db (BBBBBBBB): forget BBBBBBBB");
        }
    }
}
