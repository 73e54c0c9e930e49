//! The end-to-end tests, with one directory for each area and one module for each topic. They share one binary, because each
//! further binary would link the libraries again. `make e2e TEST=reads::` runs one module.

use logmesh_tests::{self as harness, installed};

mod alerts;

/// Access control: secrets, TLS, tokens and tenants.
mod access {
    pub(crate) mod outsiders;
    pub(crate) mod private_secret;
    pub(crate) mod tenants;
    pub(crate) mod tls;
    pub(crate) mod tokens;
    pub(crate) mod wrong_secret;
}

/// Exports, experiments and the monitoring of models.
mod analysis {
    pub(crate) mod drift;
    pub(crate) mod experiments;
    pub(crate) mod export;
    pub(crate) mod llms;
    pub(crate) mod quality;
}

/// The ways in which logs arrive.
mod ingest {
    pub(crate) mod clients;
    pub(crate) mod collect;
    pub(crate) mod costs;
    pub(crate) mod discards;
    pub(crate) mod formats;
    pub(crate) mod forwarders;
    pub(crate) mod from_loki;
    pub(crate) mod hosts;
    pub(crate) mod identity;
    pub(crate) mod senders;
}

/// The commands, the page, what users save there, and the references.
mod interface {
    pub(crate) mod apply;
    pub(crate) mod changes;
    pub(crate) mod commands;
    pub(crate) mod dashboards;
    pub(crate) mod manual;
    pub(crate) mod openapi;
    pub(crate) mod page;
    pub(crate) mod references;
    mod stored_questions;
    pub(crate) mod tables;
    mod versions;
    pub(crate) mod views;
}

/// Bad requests, overload and the resources of a node.
mod limits {
    pub(crate) mod allocator;
    pub(crate) mod bad_clients;
    pub(crate) mod bounds;
    pub(crate) mod bursts;
    pub(crate) mod cancel;
    pub(crate) mod groups;
    pub(crate) mod malformed;
    pub(crate) mod memory;
    pub(crate) mod neighbours;
}

/// Nodes that join, fail, return and leave.
mod mesh {
    pub(crate) mod aged;
    pub(crate) mod balance;
    pub(crate) mod churn;
    pub(crate) mod clocks;
    pub(crate) mod departures;
    pub(crate) mod first_hour;
    pub(crate) mod fleet;
    pub(crate) mod joining;
    pub(crate) mod kill_in_turn;
    pub(crate) mod kubernetes;
    pub(crate) mod new_nodes;
    pub(crate) mod partition;
    pub(crate) mod quiet;
    pub(crate) mod restarts;
    pub(crate) mod setup;
    pub(crate) mod three_hosts;
}

/// The ways in which logs are read.
mod query {
    pub(crate) mod assistants;
    pub(crate) mod cuts;
    pub(crate) mod grafana;
    pub(crate) mod moved;
    pub(crate) mod questions;
    pub(crate) mod reads;
    pub(crate) mod selectors;
    pub(crate) mod slow_host;
    pub(crate) mod tail;
    pub(crate) mod upgrade;
    pub(crate) mod words;
}

/// Keeping, copying and deleting records.
mod storage {
    pub(crate) mod archive;
    pub(crate) mod backup;
    pub(crate) mod buckets;
    pub(crate) mod damage;
    pub(crate) mod delete;
    pub(crate) mod disk;
    pub(crate) mod erasure;
    pub(crate) mod full_disk;
    pub(crate) mod lost_files;
    pub(crate) mod retention;
    pub(crate) mod shared_state;
}

/// Compatibility with earlier releases.
mod versions {
    pub(crate) mod releases;
    pub(crate) mod upgrade;
}
