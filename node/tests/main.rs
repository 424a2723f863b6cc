//! Tests of the daemon `weir-node`.

#![allow(clippy::unwrap_used, reason = "support code fails its test by a panic")]

mod alone;
mod bans;
mod changes;
mod closed_fleet;
mod console;
mod console_browser;
mod console_support;
mod daemon;
mod daemon_support;
mod daemon_upgrade;
mod first_burst;
mod identity;
mod interfaces;
mod known;
mod management;
mod new_term;
mod observe;
mod oldest_release;
mod packet_portion;
mod privileges;
mod registry;
mod run_reload;
mod schema;
mod secured;
mod secured_support;
mod sick_host;
mod stored_data;
mod without_interfaces;
