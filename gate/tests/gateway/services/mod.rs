//! The endpoints of services.
