//! Address, session timeout and credentials of the fleet's ZooKeeper.

use std::{fmt, time::Duration};

use thiserror::Error;
use weir_tls::{FleetSecret, NamedServers};
use zookeeper_client::{Acl, Acls, Client, Connector, Permission};

use super::{
    login::{Credentials, DERIVED_USER, Login},
    safeguards::Safeguards,
};

/// The parent of all fleets.
pub(super) const PARENT: &str = "/weir";
/// The longest fleet name.
pub const FLEET_NAME_MAX: usize = 63;
/// Default session timeout. The server deletes a dead node's candidacy after this time.
pub const SESSION_TIMEOUT_DEFAULT: Duration = Duration::from_secs(4);

/// Default port of a server.
const PORT: u16 = 2181;

/// Address, session timeout and credentials of the fleet's ZooKeeper.
#[derive(Clone, Debug)]
pub struct Settings {
    servers: Vec<Server>,
    /// Path of the fleets' parent; empty for the root.
    chroot: String,
    fleet: String,
    session_timeout: Duration,
    login: Login,
    safeguards: Safeguards,
    tls: Option<NamedServers>,
}

/// One server of the ensemble.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Server {
    /// Its name or address; an IPv6 address without brackets.
    pub(super) host: String,
    pub(super) port: u16,
}

impl fmt::Display for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, port } = self;
        if host.contains(':') {
            write!(f, "[{host}]:{port}")
        } else {
            write!(f, "{host}:{port}")
        }
    }
}

impl Server {
    /// Reads `host`, `host:port`, `[address]` or `[address]:port`.
    fn parse(text: &str) -> Option<Self> {
        let (host, port) = match text.strip_prefix('[') {
            Some(text) => text.split_once(']')?,
            None => text.split_at(text.find(':').unwrap_or(text.len())),
        };
        let port = match port.strip_prefix(':') {
            Some(port) => port.parse().ok().filter(|port| *port != 0)?,
            None if port.is_empty() => PORT,
            None => return None,
        };
        let host = host.to_owned();
        (!host.is_empty()).then_some(Self { host, port })
    }
}

/// The reason why [`Settings::new`] failed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum SettingsError {
    /// The list contains no server.
    #[error("no ZooKeeper server is given: write `host:port`, several of them separated by commas")]
    NoServers,
    /// The fleet's name cannot be a znode's name.
    #[error("fleet name {0:?}: use 1 to {FLEET_NAME_MAX} of a-z, 0-9 and `-`")]
    FleetName(String),
    /// An entry is not a valid server.
    #[error("{0:?} is not a ZooKeeper server: write `host:port`")]
    Server(String),
}

impl Settings {
    /// Creates settings for the fleet `fleet` on `servers`: `host:port`, separated by commas. The
    /// last one may be followed by the path of the fleets' parent.
    ///
    /// # Errors
    ///
    /// [`SettingsError`] names the malformed part.
    pub fn new(servers: &str, fleet: &str) -> Result<Self, SettingsError> {
        let (servers, chroot) = servers.split_at(servers.find('/').unwrap_or(servers.len()));
        let servers = servers.split(',').map(|server| match server.trim() {
            "" => Err(SettingsError::NoServers),
            server => Server::parse(server).ok_or_else(|| SettingsError::Server(server.to_owned())),
        });
        let servers = servers.collect::<Result<Vec<_>, _>>()?;
        let legal = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
        if fleet.is_empty() || fleet.len() > FLEET_NAME_MAX || !fleet.chars().all(legal) {
            return Err(SettingsError::FleetName(fleet.to_owned()));
        }
        Ok(Self {
            servers,
            chroot: chroot.trim_end_matches('/').to_owned(),
            fleet: fleet.to_owned(),
            session_timeout: SESSION_TIMEOUT_DEFAULT,
            login: Login::default(),
            safeguards: Safeguards::default(),
            tls: None,
        })
    }

    /// Sets the session timeout. The server limits it, by default to 2 to 20 of its ticks.
    #[must_use]
    pub fn with_session_timeout(mut self, session_timeout: Duration) -> Self {
        self.session_timeout = session_timeout;
        self
    }

    /// Sets the credentials. Every new znode then admits only clients that have them.
    #[must_use]
    pub fn with_credentials(mut self, credentials: Credentials) -> Self {
        self.login.own = Some(credentials);
        self
    }

    /// Derives a password from each line of the secret. They take the place of missing credentials.
    #[must_use]
    pub fn with_secret(mut self, secret: &FleetSecret) -> Self {
        let passwords = secret.zookeeper_passwords(&self.fleet).into_iter();
        self.login.derived = passwords
            .map(|password| Credentials::new(DERIVED_USER, password))
            .collect();
        self
    }

    /// Sets the daemon's statement about its protection. An insecure one closes no znode with a derived password.
    #[must_use]
    pub fn with_safeguards(mut self, safeguards: Safeguards) -> Self {
        self.safeguards = safeguards;
        self
    }

    /// Enables TLS. Each server must have a certificate for its name.
    #[must_use]
    pub fn with_tls(mut self, tls: NamedServers) -> Self {
        self.tls = Some(tls);
        self
    }

    /// Returns the servers in the order in which they are tried.
    pub(super) fn servers(&self) -> &[Server] {
        &self.servers
    }

    /// Returns the requested session timeout.
    #[must_use]
    pub fn session_timeout(&self) -> Duration {
        self.session_timeout
    }

    /// Returns the path of the fleet's root znode.
    #[must_use]
    pub fn root(&self) -> String {
        format!("{}/{}", self.parent(), self.fleet)
    }

    /// Returns the path of the fleets' parent.
    pub(crate) fn parent(&self) -> String {
        format!("{}{PARENT}", self.chroot)
    }

    pub(super) fn tls(&self) -> Option<&NamedServers> {
        self.tls.as_ref()
    }

    /// Returns the options of a new session.
    pub(super) fn connector(&self) -> Connector {
        let connector = Client::connector()
            .with_fail_eagerly()
            .with_session_timeout(self.session_timeout);
        self.login.add_to(connector)
    }

    pub(super) fn login(&self) -> &Login {
        &self.login
    }

    /// Returns the statement for this daemon's registration. A daemon without any credentials is insecure.
    pub(super) fn safeguards(&self) -> Safeguards {
        Safeguards {
            is_insecure: self.safeguards.is_insecure || !self.closes_znodes(),
            ..self.safeguards.clone()
        }
    }

    /// Returns true if the derived passwords close new znodes.
    fn closes_by_secret(&self) -> bool {
        self.login.own.is_none() && !self.login.derived.is_empty() && !self.safeguards.is_insecure
    }

    fn closes_znodes(&self) -> bool {
        self.login.own.is_some() || self.closes_by_secret()
    }

    /// Returns the ACL of locks for users and of services, which clients with other credentials have to read.
    pub(crate) fn readable_acls(&self) -> Acls<'static> {
        static READABLE: [Acl; 2] = [
            Acl::new_const(Permission::ALL, "auth", ""),
            Acl::new_const(Permission::READ, "world", "anyone"),
        ];
        match self.closes_znodes() {
            true => Acls::new(&READABLE),
            false => Acls::anyone_all(),
        }
    }

    /// Returns the ACL of places in locks outside the fleet. No leader corrects those, so a derived password would lock
    /// the fleet out of a kept one after a change of the secret.
    pub(crate) fn shared_lock_acls(&self) -> Acls<'static> {
        match self.closes_by_secret() {
            true => Acls::anyone_all(),
            false => self.readable_acls(),
        }
    }

    /// Returns the ACL of every znode that Weir creates, since ZooKeeper does not inherit ACLs.
    pub(super) fn acls(&self) -> Acls<'static> {
        match self.closes_znodes() {
            true => Acls::creator_all(),
            false => Acls::anyone_all(),
        }
    }

    /// Returns the ACL of the fleets' parent. Each fleet may create its root there, with any
    /// credentials.
    pub(super) fn shared_acls(&self) -> Acls<'static> {
        static OPEN: [Acl; 3] = [
            Acl::new_const(Permission::ALL, "auth", ""),
            Acl::new_const(Permission::READ, "world", "anyone"),
            Acl::new_const(Permission::CREATE, "world", "anyone"),
        ];
        match self.closes_znodes() {
            true => Acls::new(&OPEN),
            false => Acls::anyone_all(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_fleet_names_are_rejected() {
        for fleet in ["", "a/b", "UPPER", "..", "under_score", &"x".repeat(64)] {
            let refused = Settings::new("127.0.0.1:2181", fleet);
            assert_eq!(
                refused.err(),
                Some(SettingsError::FleetName(fleet.to_owned()))
            );
        }
        assert_eq!(
            Settings::new("h:1,,h:2", "edge").err(),
            Some(SettingsError::NoServers)
        );
        assert_eq!(
            Settings::new("h:1", "edge-1").unwrap().root(),
            "/weir/edge-1"
        );
    }

    #[test]
    fn servers_keep_their_configured_order() {
        let read = |text| {
            let settings = Settings::new(text, "edge").unwrap();
            let servers = settings.servers().iter().map(Server::to_string);
            (servers.collect::<Vec<_>>().join(","), settings.root())
        };
        let (servers, root) = read("zk2:1, zk1,[2001:db8::1]:3,[2001:db8::2]/some/where");
        assert_eq!(servers, "zk2:1,zk1:2181,[2001:db8::1]:3,[2001:db8::2]:2181");
        assert_eq!(root, "/some/where/weir/edge");
        for wrong in [
            "zk1:0",
            "zk1:port",
            "2001:db8::1",
            "[2001:db8::1",
            "[::1]1",
            ":1",
        ] {
            let refused = Settings::new(wrong, "edge").err();
            assert_eq!(refused, Some(SettingsError::Server(wrong.to_owned())));
        }
    }

    #[test]
    fn the_password_is_not_printed() {
        let credentials = Credentials::new("weir", "hunter2");
        let settings = Settings::new("h:1", "edge")
            .unwrap()
            .with_credentials(credentials);
        let printed = format!("{settings:?}");
        assert!(
            printed.contains("weir") && !printed.contains("hunter2"),
            "{printed}"
        );
    }
}
