//! The kernel's network configuration, as `ip` and `tc` show it (netlink(7), rtnetlink(7)). Reading it needs no
//! privileges.

pub(crate) mod filters;
mod links;
mod message;
mod routes;
mod socket;
mod xdp_features;

pub(crate) use self::{
    links::{Link, LinkChanges, attached, links, received_packets},
    routes::DefaultRoutes,
    xdp_features::has_native_xdp,
};
