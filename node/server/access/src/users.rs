//! The rights of the users of this host, on a node that listens on loopback and requires no tokens.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;

use logmesh_settings::config::Own;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tracing::warn;

use super::grant::{Denied, Grant, Right, Rule};
use super::socket::UserId;

/// Gives each Unix user its rights, as the systemd journal does.
pub struct LocalUsers {
    /// Root, and the user of the node.
    admins: [(UserId, Arc<Grant>); 2],
    sender: Arc<Grant>,
    read_groups: Arc<[String]>,
    http: SocketAddr,
    lookups: Arc<Semaphore>,
    /// The refusals that the log has explained.
    explained: Mutex<BTreeSet<(Option<UserId>, Right)>>,
}

/// The client of a request without a token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LocalClient {
    /// A process of this user.
    User(UserId),
    /// A proxy or a node, which sends what others have chosen.
    Deputy,
    /// The kernel has named no user.
    Unknown,
}

impl LocalUsers {
    /// Returns the rights on a node with these settings.
    pub fn new(own: &Own) -> Self {
        let admin = |user: u32| (UserId(user), Arc::new(Grant::admin(&look_up(UserId(user), &[]).name)));
        Self {
            admins: [admin(uzers::get_effective_uid()), admin(0)],
            sender: Arc::new(Grant { rights: [Right::Push].into(), ..Grant::admin("anonymous") }),
            read_groups: own.read_groups.clone().into(),
            http: own.http,
            lookups: Arc::new(Semaphore::new(LOOKUPS_MAX)),
            explained: Mutex::default(),
        }
    }

    /// Returns the rights of `client`. If they do not meet `rule`, the error says how to get them.
    pub async fn grant(&self, client: LocalClient, rule: Rule) -> Result<Arc<Grant>, Denied> {
        let grant = match client {
            LocalClient::User(user) if rule != Rule::Needs(Right::Push) => self.of_user(user).await,
            LocalClient::User(_) | LocalClient::Deputy | LocalClient::Unknown => self.sender.clone(),
        };
        match rule {
            Rule::Needs(right) if !grant.has(right) => Err(self.refuse(client, &grant, right)),
            Rule::Open | Rule::Forwarder | Rule::AnyToken | Rule::Needs(_) => Ok(grant),
        }
    }

    /// Looks the groups up for each request, so that a change also reaches open connections.
    async fn of_user(&self, user: UserId) -> Arc<Grant> {
        if let Some((_, admin)) = self.admins.iter().find(|(admin, _)| *admin == user) {
            return admin.clone();
        }
        let (turn, groups) = (self.lookups.clone().acquire_owned().await, self.read_groups.clone());
        let lookup = tokio::task::spawn_blocking(move || (look_up(user, &groups), turn).0);
        lookup.await.map_or_else(|_| self.sender.clone(), Arc::new)
    }

    fn refuse(&self, client: LocalClient, grant: &Grant, right: Right) -> Denied {
        let sentence = self.explain(client, grant, right);
        let user = if let LocalClient::User(user) = client { Some(user) } else { None };
        let mut explained = self.explained.lock();
        // Prometheus and others show only the status.
        if explained.len() < EXPLAINED_MAX && explained.insert((user, right)) {
            warn!(reason = sentence, "request refused");
        }
        // A 401 makes some clients send the password that they have.
        if grant.has(Right::Read) { Denied::Forbidden(sentence) } else { Denied::Invalid(sentence) }
    }

    fn explain(&self, client: LocalClient, grant: &Grant, right: Right) -> String {
        let (own, name) = (&self.admins[0].1.name, right.name());
        let admins = if self.admins[0].0 == self.admins[1].0 { own.clone() } else { format!("root or {own}") };
        let token = format!(
            "`logmesh token create --node {} --right {name} --all-tenants`, run as {admins}, makes a token for it. Send \
             that as a bearer token, or as the password of basic authentication",
            self.http
        );
        let lacks = format!("The Unix user {} lacks it", grant.name);
        let (cause, remedy) = match client {
            LocalClient::User(_) if matches!(right, Right::Read | Right::Metrics) && !self.read_groups.is_empty() => {
                (&*lacks, &*format!("Or add the user to a group in http.read_groups: {}", self.read_groups.join(", ")))
            }
            LocalClient::User(_) => (&*lacks, "Or use sudo"),
            LocalClient::Deputy => (
                "A request from a proxy or a node may only push",
                "If the proxy checks all clients itself, let it add the token",
            ),
            LocalClient::Unknown => (
                "The kernel does not name the Unix user of this client, which may have closed its side too early",
                "If all clients get this answer, set http.auth to tokens",
            ),
        };
        let open = if right == Right::Metrics { ". Or set http.open_metrics" } else { "" };
        format!("this request needs the right `{name}`. {cause}. {token}. {remedy}{open}")
    }
}

/// Returns the name and the rights of a user that is no admin. Blocks, because the answer can come from a directory server.
fn look_up(user: UserId, read_groups: &[String]) -> Grant {
    let entry = uzers::get_user_by_uid(user.0);
    let name = entry.as_ref().map_or_else(|| user.0.to_string(), |entry| entry.name().to_string_lossy().into_owned());
    let groups = entry.filter(|_| !read_groups.is_empty()).and_then(|entry| entry.groups()).unwrap_or_default();
    let may_read = groups.iter().any(|group| read_groups.iter().any(|name| group.name() == name.as_str()));
    let rights = if may_read { [Right::Push, Right::Read, Right::Metrics].into() } else { [Right::Push].into() };
    Grant { rights, ..Grant::admin(&name) }
}

/// Maximum concurrent look-ups of users. Further requests wait. Admins and pushes need none.
const LOOKUPS_MAX: usize = 4;
/// Maximum refusals that the log explains while the node runs, one for each user and right.
const EXPLAINED_MAX: usize = 64;
