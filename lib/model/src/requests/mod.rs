//! The `requests` document: routes, actions, services, authentication and request limits.
//!
//! The types are plain data, checked and with all defaults filled in. Entries refer to each other
//! by their position in [`Requests`].

mod action;
mod auth;
mod change;
mod cost;
mod document;
mod flag;
mod import;
mod key;
mod limit;
mod override_record;
mod override_request;
mod overrides;
mod revoked;
mod route;
mod service;
mod version;

pub use action::{Action, push_attribute};
pub use auth::{Auth, Credential, Jwt, Place, Tenants};
pub use change::{EntryChange, changes};
pub use cost::{AnswerCost, CostSource};
pub use document::Requests;
pub use flag::{Flag, FlagKind, FlagValue};
pub use import::{ImportReport, ImportedKey, ImportedOverride, MAX_IMPORT_ENTRIES};
pub use key::{ApiKey, KeyError, MAX_KEYS, MAX_NAME_BYTES};
pub use limit::{
    Allowance, Conditions, Minimum, Part, Per, PrefixLengths, RefusalTemplate, RequestFacts,
    RequestLimit, Spelling, Statuses, Window,
};
pub use override_request::{RequestedOverride, RequestedRemoval, RequestedSetting};
pub use overrides::{Fit, Misfit, Numbers, Override, Setting, Terms};
pub use revoked::{MAX_REVOKED_KEYS, NotAnId, RevokedKeys};
pub use route::{
    Cors, ErrorPage, FixedResponse, Handler, HeaderChanges, HeaderPart, LimitHeaders, Priority,
    Route,
};
pub use service::{
    Endpoint, HealthCheck, ListedEndpoint, Location, Probe, Registry, RegistryFormat, Scheme,
    Service, ServiceTls, Slots, Source, Sticky,
};
pub use version::{Defaults, Version};
