//! Tells apart the keys of one search that get the same label, as in `user.id:1 user_id:2`. A label has only one value, so
//! such a key is also extracted under a label of its own.

use logmesh_logql::label_of;

use super::{Node, Term, Test, Words};

/// Makes each term read its own key.
pub(super) fn tell_apart(words: &mut Words) {
    let tests = words.terms_mut().into_iter().flat_map(|term| &term.tests);
    let keys =
        Vec::from_iter(tests.filter_map(|test| if let Test::Field(key, _) = test { Some(key.clone()) } else { None }));
    let has_rival = |key: &str| {
        let label = label_of(key);
        key != label && keys.iter().any(|other| other != key && label_of(other) == label)
    };
    words.clauses.iter_mut().for_each(|clause| rewrite(&mut clause.node, &has_rival));
}

fn rewrite(node: &mut Node, has_rival: &dyn Fn(&str) -> bool) {
    match node {
        Node::Term(term) => *node = with_own_labels(term.clone(), has_rival),
        Node::Not(inner) => rewrite(inner, has_rival),
        Node::All(inner) | Node::Any(inner) => inner.iter_mut().for_each(|inner| rewrite(inner, has_rival)),
    }
}

/// Returns the condition for a term. In a line without its key, the shared label decides, which can also be metadata.
fn with_own_labels(mut term: Term, has_rival: &dyn Fn(&str) -> bool) -> Node {
    let mut own = Term { tests: Vec::new(), others: Vec::new() };
    for test in &mut term.tests {
        if let Test::Field(key, value) = test
            && has_rival(key)
        {
            own.tests.push(Test::of_path(key, value.clone()));
            own.tests.extend(key.contains('.').then(|| Test::Key(vec![key.clone()], value.clone())));
            *key = label_of(key);
        }
    }
    if own.tests.is_empty() {
        return Node::Term(term);
    }
    let shared = Node::All(vec![Node::of(own.presence()).negated(), Node::Term(term)]);
    Node::Any(vec![Node::Term(own), shared])
}
