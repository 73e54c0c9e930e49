//! Decides how much of its share a node sheds because it is short of disk or of a budget.
//!
//! A node sheds in steps, each large enough to reach a target, and only while others have room. It takes segments back
//! after a long calm, and only as many as keep it below the target. So data does not move back and forth.

use std::time::Duration;

use super::context::Context;
use crate::placement::SHARES;
use crate::time::Instant;

/// The timers of shedding. A restart begins them again.
#[derive(Debug, Default)]
pub(super) struct Shedding {
    /// When the next step is due if the node stays short.
    step_at: Option<Instant>,
    /// Since when there has been room for more.
    calm_since: Option<Instant>,
    has_taken_back: bool,
    /// How often the node had to shed again after it took segments back. Each time doubles the calm that it waits for.
    relapses: u32,
}

/// The state of a node.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pressure {
    /// The part of its share that it sheds now, see [`Place::shed`](crate::placement::Place::shed).
    pub(super) shed: u8,
    /// How full its fullest disk or budget is, in percent.
    pub(super) percent: u32,
    /// Like `percent`, but without surplus copies, and only for what the others have room for.
    pub(super) movable_percent: u32,
}

impl Pressure {
    /// Tells whether shedding more is necessary and possible.
    pub(super) fn must_shed(&self) -> bool {
        self.movable_percent >= SHORT_PERCENT && self.shed < SHARES - 1
    }
}

impl Shedding {
    /// Returns the part of its share that the node sheds from now on.
    pub(super) fn tick(&mut self, context: &Context, pause: Duration, pressure: Pressure) -> u8 {
        let (now, kept) = (context.now.instant, u32::from(SHARES - pressure.shed));
        let fitting = (kept * CALM_PERCENT / pressure.percent.max(1)).min(2 * kept).min(u32::from(SHARES));
        let fitting = if planted!(TakenBackEarly) { u32::from(SHARES) } else { fitting };
        self.calm_since = self.calm_since.or(Some(now)).filter(|_| fitting > kept);
        // The first step waits until the others have announced whether they have become short, too.
        self.step_at =
            self.step_at.or(Some(now + pause / 4)).filter(|at| pressure.must_shed() || *at > now + pause / 4);
        let calm = if planted!(TakenBackEarly) { pause } else { pause * (CALM_PAUSES << self.relapses) };
        let kept = if self.step_at.is_some_and(|at| at <= now) {
            self.step_at = Some(now + pause);
            self.relapses = (self.relapses + u32::from(std::mem::take(&mut self.has_taken_back))).min(RELAPSES_MAX);
            (kept * TARGET_PERCENT / pressure.movable_percent).max(kept.saturating_sub(STEP_MAX)).max(1)
        } else if self.calm_since.take_if(|since| now.since(*since) >= calm).is_some() {
            self.has_taken_back = true;
            fitting
        } else {
            kept
        };
        SHARES - kept as u8
    }
}

/// A node that is this full is short.
pub(super) const SHORT_PERCENT: u32 = 85;
/// A node that is less full has room for the segments of others.
pub(super) const ROOM_PERCENT: u32 = 75;
/// A short node sheds until it is this full.
const TARGET_PERCENT: u32 = 70;
/// A node takes segments back until it is this full.
const CALM_PERCENT: u32 = 60;
/// Maximum shares in one step, so that the others can announce their new state before they get more.
const STEP_MAX: u32 = SHARES as u32 / 4;
/// Number of pauses for which a node must have room before it takes segments back.
const CALM_PAUSES: u32 = 20;
/// Limits the calm to about three days with the default pause.
const RELAPSES_MAX: u32 = 8;
