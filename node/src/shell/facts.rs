//! Gossips the [facts](crate::handles::facts) that protect operators from mistakes.

use std::time::Duration;

use tokio::time::sleep;
use tracing::warn;

use crate::app::App;
use crate::handles::facts::DROPS_NEARLY_ALL;
use crate::jobs::Outcome;

/// Runs as long as the node. Gossip sends a fact only when it has changed.
pub(super) async fn announce(app: &App) -> Outcome {
    loop {
        let drops_nearly_all = app.intake.drops().1.iter().any(|drops| drops.is_nearly_all());
        set(app, DROPS_NEARLY_ALL, drops_nearly_all.then(|| "1".to_owned()));
        sleep(PAUSE).await;
    }
}

fn set(app: &App, key: &str, value: Option<String>) {
    let Some(value) = value else { return app.gossip.remove_fact(key) };
    if let Err(error) = app.gossip.set_fact(key, value) {
        warn!(key, %error, "fact not gossiped");
    }
}

const PAUSE: Duration = Duration::from_secs(2);
