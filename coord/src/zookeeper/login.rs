//! The credentials with which a session logs in: those of `[zookeeper] auth`, and the passwords that follow from the secret.

use std::{fmt, future::pending, sync::Arc};

use tokio::{sync::watch, time::sleep};
use weir_tls::{FILE_CHECK_INTERVAL, SecretFile};
use zookeeper_client::{Client, Connector, SaslOptions};

/// The user of derived passwords.
pub(crate) const DERIVED_USER: &str = "weir-secret";

/// All credentials of a host. Clones share the decision to use the derived passwords.
#[derive(Clone, Debug, Default)]
pub(super) struct Login {
    pub(super) own: Option<Credentials>,
    pub(super) derived: Vec<Credentials>,
    /// True once the fleet has refused `own`.
    falls_back: watch::Sender<bool>,
}

impl Login {
    /// Makes a client send the credentials in each of its connections.
    pub(super) fn add_to(&self, connector: Connector) -> Connector {
        let uses_derived = self.own.is_none() || *self.falls_back.borrow();
        let derived = self.derived.iter().filter(|_| uses_derived);
        let all = self.own.iter().chain(derived);
        all.fold(connector, |connector, one| one.add_to(connector))
    }

    /// Lets all sessions add the derived passwords to `auth`, so that a fleet that they have closed can change to `auth`
    /// host by host. Returns false if there is nothing to add.
    pub(super) fn fall_back(&self) -> bool {
        self.own.is_some() && !self.derived.is_empty() && !self.falls_back.send_replace(true)
    }

    /// Adds further passwords to a session beside the old ones, so that it survives a change of the ACLs. Calls `added`
    /// after each change of the password file.
    pub(super) async fn follow(&self, client: &Client, added: impl Fn()) -> ! {
        let fall_back = async {
            let _ = self
                .falls_back
                .subscribe()
                .wait_for(|falls_back| *falls_back)
                .await;
            for one in &self.derived {
                // It fails only at the end of the session, and the next one begins with these passwords.
                let _ = client.auth("digest", &one.digest(&one.password())).await;
            }
        };
        tokio::join!(fall_back, self.follow_file(client, added)).1
    }

    /// Sends the new content of the password file. SASL authenticates only when a connection begins.
    async fn follow_file(&self, client: &Client, added: impl Fn()) -> ! {
        let Some(own) = self.own.as_ref().filter(|own| own.scheme == Scheme::Digest) else {
            pending::<!>().await
        };
        let mut shown = own.password();
        loop {
            sleep(FILE_CHECK_INTERVAL).await;
            let password = own.password();
            if password == shown {
                continue;
            }
            match client.auth("digest", &own.digest(&password)).await {
                Ok(()) => {
                    shown = password;
                    added();
                }
                Err(error) => tracing::debug!(%error, "could not send the new password yet"),
            }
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
    fn password(&self) -> Arc<String> {
        match &self.password {
            Password::Fixed(password) => password.clone(),
            Password::File(file) => file.current(),
        }
    }

    /// Returns the credentials in the form of the `digest` scheme.
    fn digest(&self, password: &str) -> Vec<u8> {
        format!("{}:{password}", self.user).into_bytes()
    }

    /// Makes a client send the credentials in each of its connections.
    fn add_to(&self, connector: Connector) -> Connector {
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
