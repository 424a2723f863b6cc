//! The keys of `[[auth]]`.
