//! Starts and stops the HTTP server. No other file outside of `http` may import `http`.

use std::net::SocketAddr;
use std::time::Duration;

use axum::Router;
use futures::{FutureExt, TryFutureExt};
use logmesh_access::{SocketOwners, Tokenless};
use logmesh_http::tls::{Acceptor, Expiries, Reloader, TlsError};
use logmesh_runtime::jobs::Jobs;
use logmesh_settings::config::Own;
use prometheus_client::metrics::counter::Counter;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tracing::warn;

use super::RunError;
use crate::app::SharedApp;
use crate::http::{self, Listener, Server};

/// The port of the HTTP API, which is bound but not yet served.
pub(super) struct Port {
    pub(super) address: SocketAddr,
    listener: Listener,
    connections_max: usize,
}

/// The running HTTP server.
pub(super) struct Serving {
    end: CancellationToken,
    job: JoinHandle<()>,
    finish_max: Duration,
}

/// Reads the files for TLS. Returns `None` if the API has no TLS.
pub(super) fn start_tls(own: &Own, jobs: &Jobs, expiries: &Expiries) -> Result<Option<Acceptor>, TlsError> {
    let spawn = |reloader| _ = jobs.spawn("tls http", reloader, |it| Reloader::run(it).err_into().boxed());
    Acceptor::start(&own.tls, http::PROTOCOLS, expiries, spawn)
}

impl Port {
    pub(super) async fn bind(own: &Own, tls: Option<Acceptor>, connections_max: usize) -> Result<Self, RunError> {
        let socket =
            TcpListener::bind(own.http).await.map_err(|source| RunError::Http { address: own.http, source })?;
        let address = socket.local_addr().unwrap_or(own.http);
        Ok(Self { address, listener: Listener { socket, tls, owners: None }, connections_max })
    }

    pub(super) fn serve(mut self, app: &SharedApp) -> Serving {
        if matches!(app.auth.tokenless, Tokenless::Users(_)) {
            let explain = |error: &std::io::Error| warn!(%error, "cannot use netlink to find the Unix users of clients, so they may only push; allow AF_NETLINK, or set http.auth to tokens");
            self.listener.owners = SocketOwners::open().inspect_err(explain).ok();
        }
        let (closed, draining) = (app.metrics.connections_closed.clone(), app.lifecycle.draining.clone());
        let finish_max = if app.config.own.stop_delay.is_zero() { FINISH_MAX } else { DELAYED_FINISH_MAX };
        Serving { finish_max, ..self.start(&app.jobs, http::router(app.clone()), closed, draining) }
    }

    /// Answers only the probes.
    pub(super) fn serve_standby(self) -> Serving {
        self.start(&Jobs::default(), http::standby_router(), Counter::default(), CancellationToken::new())
    }

    fn start(self, jobs: &Jobs, router: Router, closed: Counter, draining: CancellationToken) -> Serving {
        let (end, connections_max) = (CancellationToken::new(), self.connections_max);
        let server =
            Server { listener: Some(self.listener), router, connections_max, closed, draining, end: end.clone() };
        Serving { end, finish_max: FINISH_MAX, job: jobs.spawn("http", server, |server| server.run().map(Ok).boxed()) }
    }
}

impl Serving {
    /// Closes the port. Requests in progress go on.
    pub(super) fn close(&self) {
        self.end.cancel();
    }

    /// Waits for the requests in progress after [`Serving::close`].
    pub(super) async fn finish(self) {
        let _ = timeout(self.finish_max, self.job).await;
    }
}

/// Maximum time by which requests delay the end of the node.
const FINISH_MAX: Duration = Duration::from_secs(5);
/// The same with `node.stop_delay`, whose purpose is that no request fails.
const DELAYED_FINISH_MAX: Duration = Duration::from_secs(30);
