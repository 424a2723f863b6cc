//! Gives maps and their values the types that aya needs.

use aya::{
    Pod,
    maps::{Map, MapError},
};
use weir_abi::Plain;

use crate::error::{LoadError, refused};

/// Wraps a value of the shared layouts for aya.
#[repr(transparent)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Raw<T>(pub(crate) T);

// SAFETY: `Plain` has the same requirements as `Pod`.
unsafe impl<T: Plain> Pod for Raw<T> {}

/// Converts a map to its expected type.
pub(crate) fn typed<T>(name: &str, map: Map) -> Result<T, LoadError>
where
    T: TryFrom<Map, Error = MapError>,
{
    T::try_from(map).map_err(|source| refused(name, source))
}
