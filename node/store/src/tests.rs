//! Tests of the whole store.

mod age;
mod coalescing;
mod commits;
mod conformance;
mod counts;
mod damage;
mod erasure;
mod extents;
mod foreign;
mod formats;
mod headers;
mod ids;
mod notes;
mod objects;
mod one_field;
mod packs;
mod pages;
mod purge;
mod quiet;
mod restores;
mod salvage;
mod scans;
mod summaries;
mod tails;
mod window_index;
mod world;
