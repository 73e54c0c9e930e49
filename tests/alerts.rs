//! Alerting and recording rules, from the rule file to the receiver.

mod bounds;
mod conditions;
mod delivery;
mod examples;
mod gaps;
mod kills;
mod kubernetes;
mod load;
mod promtool;
mod receivers;
mod routes;
mod watchdog;
