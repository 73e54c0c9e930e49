//! The part of `logmesh status` about what remains of an unsafe past.

use logmesh_api::status::{OlderToken, Status};

use super::super::output::{Colour, Paint, printable};

/// Returns a sentence if members lack the present secret.
pub(super) fn problem(mesh: &Status) -> Option<String> {
    (!mesh.members_without_secret.is_empty()).then(|| {
        printable(&format!(
            "not all members have this node's mesh secret, so other users of this host may be able to join through {}. \
             Upgrade or restart them, and use `--check --upgrading` meanwhile. Give nodes of different users the same \
             --secret-file. If you do not know one, stop it and run `logmesh forget`",
            mesh.members_without_secret.join(", ")
        ))
    })
}

/// Returns the tokens that any user could make.
pub(super) fn show(mesh: &Status, paint: Paint) -> String {
    let mut text = String::new();
    if !mesh.older_tokens.is_empty() {
        let said = "any user of a host may have made these before the mesh was safe. When all members are upgraded, replace \
                    those that you use, and run `logmesh token revoke ID` for each:";
        text.push_str(&format!("tokens    {}\n", paint.paint(Colour::Yellow, said)));
        for OlderToken { id, name, rights } in &mesh.older_tokens {
            text.push_str(&format!("          {}\n", printable(&format!("{id}  {name}  {}", rights.join(",")))));
        }
    }
    text
}
