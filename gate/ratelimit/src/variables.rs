//! Typed values of environment variables. An empty variable counts as unset.

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    time::Duration,
};

use thiserror::Error;
use weir_model::time::go_duration;

use crate::{address::Address, forms};

/// A variable that cannot be used. The message names it.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[error("{0}")]
pub struct VariableError(pub(crate) String);

pub(crate) type Result<T> = std::result::Result<T, VariableError>;

/// All variables by name. A name is known once it was read, so no list of names is kept.
#[derive(Default)]
pub(crate) struct Variables {
    values: BTreeMap<String, String>,
    known: RefCell<BTreeSet<String>>,
    warnings: RefCell<Vec<String>>,
}

impl Variables {
    pub(crate) fn new(values: impl IntoIterator<Item = (String, String)>) -> Self {
        Self {
            values: values.into_iter().collect(),
            ..Self::default()
        }
    }

    /// Reads the variables of a feature that can be off. If it is off, `read` runs on an empty
    /// environment, so that its names are known and their values cannot end the start.
    pub(crate) fn when<T>(
        &self,
        is_on: bool,
        read: impl FnOnce(&Self) -> Result<T>,
    ) -> Result<Option<T>> {
        if is_on {
            return read(self).map(Some);
        }
        let empty = Self::default();
        drop(read(&empty));
        self.known.borrow_mut().extend(empty.known.into_inner());
        Ok(None)
    }

    /// Returns the names that were read so far, set or not.
    pub(crate) fn known(&self) -> BTreeSet<String> {
        self.known.borrow().clone()
    }

    /// Returns the names and values of the variables that are set, but were not read.
    pub(crate) fn unread(&self) -> impl Iterator<Item = (&str, &str)> {
        let names = self
            .names()
            .filter(|name| !self.known.borrow().contains(*name));
        names.map(|name| (name, self.values[name].as_str()))
    }

    /// Keeps a warning until the log has started.
    pub(crate) fn warn(&self, warning: impl Into<String>) {
        self.warnings.borrow_mut().push(warning.into());
    }

    pub(crate) fn take_warnings(&self) -> Vec<String> {
        self.warnings.take()
    }

    /// Returns a variable whose empty value differs from an unset one.
    pub(crate) fn text_or_empty(&self, name: &str) -> Option<&str> {
        self.known.borrow_mut().insert(name.to_owned());
        self.values.get(name).map(String::as_str)
    }

    pub(crate) fn text(&self, name: &str) -> Option<&str> {
        self.text_or_empty(name).filter(|value| !value.is_empty())
    }

    pub(crate) fn text_or(&self, name: &str, default: &str) -> String {
        self.text(name).unwrap_or(default).to_owned()
    }

    pub(crate) fn path(&self, name: &str) -> Option<PathBuf> {
        self.text(name).map(PathBuf::from)
    }

    /// Returns the path in a variable that `cause` makes necessary.
    pub(crate) fn required(&self, name: &str, cause: &str) -> Result<PathBuf> {
        let missing = || VariableError(format!("{name} is missing; {cause} needs it"));
        self.path(name).ok_or_else(missing)
    }

    /// Returns the names of the variables that are set.
    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        let set = self.values.iter().filter(|(_, value)| !value.is_empty());
        set.map(|(name, _)| name.as_str())
    }

    /// Returns the paths of variables that only work together.
    pub(crate) fn all_or_none<const N: usize>(
        &self,
        names: [&str; N],
    ) -> Result<Option<[PathBuf; N]>> {
        let Some(cause) = names.iter().find(|name| self.text(name).is_some()) else {
            return Ok(None);
        };
        let paths = names.iter().map(|name| self.required(name, cause));
        Ok(paths.collect::<Result<Vec<_>>>()?.try_into().ok())
    }

    /// Parses a variable, if it is set. The error shows its value.
    pub(crate) fn parsed<T>(
        &self,
        name: &str,
        expected: &str,
        parse: impl FnOnce(&str) -> Option<T>,
    ) -> Result<Option<T>> {
        let parsed = self.text(name).map(|text| {
            let error = || VariableError(format!("{name}={text}: expected {expected}"));
            parse(text.trim()).ok_or_else(error)
        });
        parsed.transpose()
    }

    pub(crate) fn flag(&self, name: &str, default: bool) -> Result<bool> {
        let flag = self.parsed(name, "true or false", forms::boolean)?;
        Ok(flag.unwrap_or(default))
    }

    /// Returns a whole number of at least `least`.
    pub(crate) fn count(&self, name: &str, least: usize) -> Result<Option<usize>> {
        let expected = format!("a whole number of at least {least}");
        self.parsed(name, &expected, |text| {
            let count = usize::try_from(forms::integer(text)?).ok();
            count.filter(|count| *count >= least)
        })
    }

    /// Returns a number that is not negative.
    pub(crate) fn factor(&self, name: &str, default: f64) -> Result<f64> {
        let expected = format!("a number such as {default}");
        let factor = self.parsed(name, &expected, |text| text.parse().ok())?;
        let factor = factor.unwrap_or(default);
        if factor.is_finite() && factor >= 0.0 {
            return Ok(factor);
        }
        self.warn(format!(
            "{name}={factor}: expected {expected}; using that default"
        ));
        Ok(default)
    }

    /// Turns an error into a warning, for a value with which the reference server starts.
    pub(crate) fn or_warn<T>(&self, read: Result<T>, consequence: &str) -> Option<T> {
        read.inspect_err(|error| self.warn(format!("{error}; {consequence}")))
            .ok()
    }

    /// Reads a duration with `read`. If that refuses a duration that Go accepts, such as a negative
    /// one, the result is a warning and the default.
    pub(crate) fn any_duration(
        &self,
        name: &str,
        default: Duration,
        read: fn(&Self, &str, Duration) -> Result<Duration>,
    ) -> Result<Duration> {
        let read = read(self, name, default);
        let text = self.text(name).unwrap_or_default();
        if go_duration(text.strip_prefix('-').unwrap_or(text)).is_none() {
            return read;
        }
        Ok(self.or_warn(read, "using the default").unwrap_or(default))
    }

    /// Returns a name that a certificate must have.
    pub(crate) fn certified_name(&self, name: &str) -> Result<Option<String>> {
        self.parsed(name, "a host name or an IP address", |text| {
            weir_tls::is_certifiable(text).then(|| text.to_owned())
        })
    }

    pub(crate) fn duration(&self, name: &str, default: Duration) -> Result<Duration> {
        let duration = self.parsed(name, "a duration such as 10s or 1h30m", go_duration)?;
        Ok(duration.unwrap_or(default))
    }

    /// Returns a duration above zero.
    pub(crate) fn interval(&self, name: &str, default: Duration) -> Result<Duration> {
        let interval = self.parsed(name, "a duration above zero, such as 10s", |text| {
            go_duration(text).filter(|interval| !interval.is_zero())
        });
        Ok(interval?.unwrap_or(default))
    }

    /// Returns the address in the variables `{prefix}HOST` and `{prefix}PORT`.
    pub(crate) fn address(&self, prefix: &str, host: &str, default_port: u16) -> Result<Address> {
        let host = self.text(&format!("{prefix}HOST")).unwrap_or(host);
        let port = self.parsed(
            &format!("{prefix}PORT"),
            "a port from 0 to 65535",
            forms::port,
        )?;
        Ok(forms::address(host, port.unwrap_or(default_port)))
    }

    /// Returns the address in a variable of the form `HOST:PORT` or `:PORT`.
    pub(crate) fn host_and_port(&self, name: &str, host: &str, number: u16) -> Result<Address> {
        let found = self.parsed(name, "HOST:PORT", |text| forms::host_and_port(text, host));
        Ok(found?.unwrap_or_else(|| forms::address(host, number)))
    }

    /// Returns the entries of a list with commas.
    pub(crate) fn list(&self, name: &str) -> impl Iterator<Item = &str> {
        let entries = self.text(name).unwrap_or_default().split(',');
        entries.map(str::trim).filter(|entry| !entry.is_empty())
    }

    /// Returns a list of names and values. The error shows no value, since it may be a secret.
    pub(crate) fn pairs(&self, name: &str, separator: char) -> Result<BTreeMap<String, String>> {
        let pairs = self.list(name).zip(1..).map(|(pair, number)| {
            let (key, value) = pair.split_once(separator).ok_or_else(|| {
                VariableError(format!(
                    "{name}: entry {number}: expected NAME{separator}VALUE"
                ))
            })?;
            Ok((key.trim().to_owned(), value.trim().to_owned()))
        });
        pairs.collect()
    }
}
