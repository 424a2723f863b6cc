//! Tests of limits files, requests files and experiments.

#![allow(clippy::unwrap_used, reason = "support code fails its test by a panic")]

mod advice;
mod drafts;
mod experiment;
mod file_kinds;
mod hot_keys;
mod limits_file;
mod limits_file_data_plane;
mod limits_file_floods;
mod limits_file_keys;
mod limits_file_matches;
mod limits_file_problems;
mod limits_file_size;
mod limits_file_sources;
mod lists;
mod one_host;
mod portion;
mod regions_file;
mod requests_actions;
mod requests_auth;
mod requests_blocks;
mod requests_calendars;
mod requests_costs;
mod requests_file;
mod requests_limits;
mod requests_matching;
mod requests_minimums;
mod requests_overrides;
mod requests_routes;
mod requests_services;
mod requests_versions;
mod revoked_keys;
mod schemas;
mod splits;
mod worldwide_limits;
