//! Tests of the shells, with real ZooKeeper servers and real connections.

#![allow(clippy::unwrap_used, reason = "support code fails its test by a panic")]

mod fleet_own_host;
mod fleet_roster;
mod fleet_search;
mod fleet_stale_term;
mod grpc_tls;
mod leader_link;
mod locks;
mod support;
mod zookeeper_acl;
mod zookeeper_connect;
mod zookeeper_duplicate_identity;
mod zookeeper_election;
mod zookeeper_ensemble;
mod zookeeper_leader;
mod zookeeper_lock;
mod zookeeper_origin;
mod zookeeper_policy;
mod zookeeper_refusals;
mod zookeeper_repair;
mod zookeeper_requests;
mod zookeeper_secrets;
mod zookeeper_table;
mod zookeeper_tls;
