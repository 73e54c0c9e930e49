//! Tells clients that a forwarder answers only for its own host.

/// Returns the sentence for people. `member` is the address of a member.
pub fn describe(member: &str) -> String {
    format!(
        "this node is a forwarder, so this covers only this host, and not the mesh. To reach the mesh, run the command on a \
         member, or add `--node {member}` and a token of the mesh"
    )
}

/// The header with which a forwarder names a member. It is in the answers of all routes that read or change something, apart
/// from pushes, which reach the mesh.
pub const HEADER: &str = "logmesh-only-this-host";
/// The limits of a deletion on a forwarder.
pub const DELETION: &str = "Members keep their copies, and can still receive entries that this host has not sent. Delete them on a member, too.";
