//! Listeners for the protocols that do not use HTTP: syslog, GELF and Forward. If the node cannot keep up, TCP senders
//! wait and datagrams are dropped. Every drop is counted and logged.

mod forward;
mod sink;
mod spool;
mod stop;
mod tcp;
mod udp;

use std::io;
use std::sync::Arc;

use futures::{FutureExt, TryFutureExt};
use logmesh_http::tls::{Acceptor, Expiries, Reloader, TlsError};
use logmesh_runtime::jobs::{Jobs, Outcome};
use logmesh_runtime::mesh::NodeState;
use logmesh_runtime::metrics::Metrics;
use logmesh_settings::config::Config;
use logmesh_settings::config::listen::{Endpoint, Listen, Transport};
use thiserror::Error;
use tokio::net::{TcpListener, UdpSocket};
use tokio::sync::watch;
use tracing::info;

use self::forward::{Session, Streamed};
use self::sink::{Loss, Message, Sink};
use self::spool::Spool;
pub use self::stop::Stop;
use crate::intake::Intake;

/// The sockets of all endpoints, which are bound but not yet read.
pub struct Sockets {
    sockets: Vec<(Endpoint, Socket)>,
    settings: Listen,
    config: Arc<Config>,
}

enum Socket {
    Udp(UdpSocket),
    Tcp(TcpListener, Option<Acceptor>),
}

/// Why an endpoint cannot be opened.
#[derive(Debug, Error)]
#[expect(missing_docs, reason = "the messages explain the variants")]
pub enum ListenError {
    #[error("cannot listen on {endpoint}: {source}; {}", advice(source))]
    Bind { endpoint: String, source: io::Error },
    #[error(transparent)]
    Tls(#[from] TlsError),
}

impl Sockets {
    /// Binds all endpoints. Together, they may have `connections_max` connections.
    pub async fn bind(
        config: &Config,
        connections_max: usize,
        jobs: &Jobs,
        expiries: &Expiries,
    ) -> Result<Self, ListenError> {
        let (mut settings, mut sockets) = (config.listen.clone(), Vec::new());
        settings.connections_max = settings.connections_max * connections_max / settings.all_connections_max().max(1);
        for endpoint in &settings.endpoints {
            let failed = |source| ListenError::Bind { endpoint: endpoint.to_string(), source };
            let tcp = async { TcpListener::bind(endpoint.address).await.map_err(failed) };
            let socket = match endpoint.transport {
                Transport::Udp => Socket::Udp(udp::bind(endpoint.address).await.map_err(failed)?),
                Transport::Tcp => Socket::Tcp(tcp.await?, None),
                Transport::Tls => {
                    let job = format!("tls {}", name(endpoint));
                    let spawn = |reloader| _ = jobs.spawn(&job, reloader, |it| Reloader::run(it).err_into().boxed());
                    Socket::Tcp(tcp.await?, Acceptor::start(&settings.tls(&config.own.tls), &[], expiries, spawn)?)
                }
            };
            sockets.push((endpoint.clone(), socket));
        }
        Ok(Self { sockets, settings, config: Arc::new(config.clone()) })
    }

    /// Starts to receive. The sockets close when the node has left the mesh, so that senders can choose another node.
    pub fn serve(
        self,
        intake: &Arc<Intake>,
        metrics: &Arc<Metrics>,
        state: watch::Receiver<NodeState>,
        jobs: &Jobs,
    ) -> Stop {
        let stop = Stop::default();
        for (endpoint, socket) in self.sockets {
            info!(%endpoint, "receiving logs");
            let name = format!("listen {}", name(&endpoint));
            let sink = Sink {
                endpoint,
                clocks: self.settings.clocks(),
                settings: self.settings.clone(),
                config: self.config.clone(),
                intake: intake.clone(),
                metrics: metrics.clone(),
                stop: stop.clone(),
                warned: Default::default(),
                announced: Default::default(),
                pieces_bytes: Default::default(),
            };
            let job = match socket {
                Socket::Udp(socket) => jobs.spawn(&name, (sink, socket, 0), |(sink, socket, drops)| {
                    udp::serve(sink, socket, drops).map(Ok).boxed()
                }),
                Socket::Tcp(socket, tls) => {
                    let kept = (tcp::Listener::new(sink, tls), socket);
                    jobs.spawn(&name, kept, |(listener, socket)| tcp::serve(listener, socket).map(Ok).boxed())
                }
            };
            stop.spawn(job.map(drop));
        }
        jobs.spawn("close-listeners", (stop.clone(), state), |(stop, state)| close_after_leaving(stop, state).boxed());
        stop
    }
}

async fn close_after_leaving(stop: &Stop, state: &mut watch::Receiver<NodeState>) -> Outcome {
    state.wait_for(|state| *state == NodeState::Left).await?;
    stop.drain().await;
    Ok(())
}

/// Returns the endpoint as it appears in the names of jobs. It omits the tenant, because `/metrics` may be open.
fn name(endpoint: &Endpoint) -> String {
    format!("{}://{}", endpoint.scheme, endpoint.address)
}

fn advice(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::PermissionDenied => "use a port above 1023, or give the node CAP_NET_BIND_SERVICE",
        _ => "name another address with --listen",
    }
}
