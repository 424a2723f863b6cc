//! Address, session timeout and credentials of the fleet's ZooKeeper.

use std::{fmt, sync::Arc, time::Duration};

use thiserror::Error;
use tokio::time::sleep;
use weir_tls::{FILE_CHECK_INTERVAL, NamedServers, SecretFile};
use zookeeper_client::{Acl, Acls, Client, Connector, Permission, SaslOptions};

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
    credentials: Option<Credentials>,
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
            credentials: None,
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
        self.credentials = Some(credentials);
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

    pub(super) fn credentials(&self) -> Option<&Credentials> {
        self.credentials.as_ref()
    }

    /// Returns the options of a new session.
    pub(super) fn connector(&self) -> Connector {
        let connector = Client::connector()
            .with_fail_eagerly()
            .with_session_timeout(self.session_timeout);
        match &self.credentials {
            Some(credentials) => credentials.add_to(connector),
            None => connector,
        }
    }

    /// Adds a changed password to the connection beside the old one, so that the session survives a
    /// change of the ACLs. SASL authenticates only when a connection begins.
    pub(super) async fn follow_password(&self, client: &Client) -> ! {
        let credentials = self.credentials();
        let Some(credentials) = credentials.filter(|found| found.scheme() == Scheme::Digest) else {
            std::future::pending::<!>().await
        };
        let mut shown = credentials.password();
        loop {
            sleep(FILE_CHECK_INTERVAL).await;
            let password = credentials.password();
            if password == shown {
                continue;
            }
            match client.auth("digest", &credentials.digest(&password)).await {
                Ok(()) => shown = password,
                Err(error) => tracing::debug!(%error, "could not send the new password yet"),
            }
        }
    }

    /// Returns the ACL of locks for users and of services, which clients with other credentials have to read.
    pub(crate) fn readable_acls(&self) -> Acls<'static> {
        static READABLE: [Acl; 2] = [
            Acl::new_const(Permission::ALL, "auth", ""),
            Acl::new_const(Permission::READ, "world", "anyone"),
        ];
        match self.credentials {
            Some(_) => Acls::new(&READABLE),
            None => Acls::anyone_all(),
        }
    }

    /// Returns the ACL of every znode that Weir creates, since ZooKeeper does not inherit ACLs.
    pub(super) fn acls(&self) -> Acls<'static> {
        match self.credentials {
            Some(_) => Acls::creator_all(),
            None => Acls::anyone_all(),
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
        match self.credentials {
            Some(_) => Acls::new(&OPEN),
            None => Acls::anyone_all(),
        }
    }
}

/// The authentication scheme.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Scheme {
    /// `digest`: the server does not check the password. ACLs identify the client by user and
    /// password.
    #[default]
    Digest,
    /// SASL with DIGEST-MD5: the server checks the password.
    Sasl,
}

/// User and password for ZooKeeper. The password is never printed.
#[derive(Clone)]
pub struct Credentials {
    user: String,
    password: Password,
    scheme: Scheme,
}

#[derive(Clone)]
enum Password {
    Fixed(Arc<String>),
    File(SecretFile),
}

impl Credentials {
    /// Creates credentials with a fixed password.
    #[must_use]
    pub fn new(user: impl Into<String>, password: impl Into<String>) -> Self {
        Self {
            user: user.into(),
            password: Password::Fixed(Arc::new(password.into())),
            scheme: Scheme::Digest,
        }
    }

    /// Creates credentials whose password is read from a file, and follows its changes.
    #[must_use]
    pub fn from_file(user: impl Into<String>, password: SecretFile) -> Self {
        Self {
            user: user.into(),
            password: Password::File(password),
            scheme: Scheme::Digest,
        }
    }

    /// Sets the scheme.
    #[must_use]
    pub fn with_scheme(mut self, scheme: Scheme) -> Self {
        self.scheme = scheme;
        self
    }

    pub(super) fn scheme(&self) -> Scheme {
        self.scheme
    }

    /// Returns the current password.
    pub(super) fn password(&self) -> Arc<String> {
        match &self.password {
            Password::Fixed(password) => password.clone(),
            Password::File(file) => file.current(),
        }
    }

    /// Returns the credentials in the form of the `digest` scheme.
    pub(super) fn digest(&self, password: &str) -> Vec<u8> {
        format!("{}:{password}", self.user).into_bytes()
    }

    /// Makes a client send the credentials in each of its connections.
    pub(super) fn add_to(&self, connector: Connector) -> Connector {
        let password = self.password();
        match self.scheme {
            Scheme::Digest => connector.with_auth("digest", &self.digest(&password)),
            Scheme::Sasl => {
                let password = String::clone(&password);
                connector.with_sasl(SaslOptions::digest_md5(self.user.clone(), password))
            }
        }
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials")
            .field("user", &self.user)
            .field("scheme", &self.scheme)
            .finish_non_exhaustive()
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
