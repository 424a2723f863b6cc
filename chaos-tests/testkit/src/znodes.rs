//! Direct access to the znodes of a fleet, to look at them and to damage them.

use std::time::Duration;

use serde_json::json;
use tokio::{
    runtime::{Builder, Runtime},
    time::timeout,
};
use zookeeper_client::{Acls, Client, CreateMode, Error};

use crate::{DEADLINE, SECRET, login, wait_until};

/// Number of znodes that one transaction creates.
const PER_TRANSACTION: usize = 1_000;

/// A client whose paths begin at the root of the fleet `test`.
pub struct Znodes {
    client: Client,
    runtime: Runtime,
}

impl Znodes {
    /// Connects a client.
    pub fn connect(servers: &str) -> Self {
        Self::below(servers, "/weir/test")
    }

    /// Connects a client whose paths begin at another root. It has the password of the fleet `test`.
    pub fn below(servers: &str, root: &str) -> Self {
        Self::as_client(servers, root, Some(&login(SECRET, "test")))
    }

    /// Connects a client with `USER:PASSWORD`, or without credentials.
    pub fn as_client(servers: &str, root: &str, login: Option<&str>) -> Self {
        let runtime = Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .expect("a runtime");
        let connector = Client::connector().with_session_timeout(Duration::from_secs(60));
        let connector = match login {
            Some(login) => connector.with_auth("digest", login.as_bytes()),
            None => connector,
        };
        let root = format!("{servers}{root}");
        let client = runtime
            .block_on(connector.connect(&root))
            .expect("ZooKeeper carries out the request");
        Self { client, runtime }
    }

    /// Returns the data of a znode; `None` if it does not exist.
    pub fn read(&self, path: &str) -> Option<Vec<u8>> {
        match self.runtime.block_on(self.client.get_data(path)) {
            Err(Error::NoNode) => None,
            read => Some(read.expect("ZooKeeper carries out the request").0),
        }
    }

    /// Returns the names in a directory; none if it does not exist.
    pub fn children(&self, path: &str) -> Vec<String> {
        match self.runtime.block_on(self.client.list_children(path)) {
            Err(Error::NoNode) => Vec::new(),
            listed => listed.expect("ZooKeeper carries out the request"),
        }
    }

    /// Replaces the data of a znode.
    pub fn write(&self, path: &str, data: &[u8]) {
        self.runtime
            .block_on(self.client.set_data(path, data, None))
            .expect("ZooKeeper carries out the request");
    }

    /// Returns true if this client may read a znode.
    pub fn may_read(&self, path: &str) -> bool {
        self.runtime.block_on(self.client.get_data(path)).is_ok()
    }

    /// Returns true if this client may change a znode, which stays as it is.
    pub fn may_write(&self, path: &str) -> bool {
        // The server checks the ACL before the version.
        let write = self.client.set_data(path, b"", Some(i32::MAX));
        self.runtime.block_on(write).err() == Some(Error::BadVersion)
    }

    /// Gives all clients all permissions for a znode, if it still exists.
    pub fn open(&self, path: &str) {
        let acl = Acls::anyone_all();
        let opened = self.runtime.block_on(self.client.set_acl(path, &acl, None));
        assert!(matches!(opened, Ok(_) | Err(Error::NoNode)), "{opened:?}");
    }

    /// Lets only this client change a znode, and all clients read it.
    pub fn keep_readable(&self, path: &str) {
        let acl = [Acls::creator_all().to_vec(), Acls::anyone_read().to_vec()].concat();
        self.runtime
            .block_on(self.client.set_acl(path, &acl, None))
            .expect("ZooKeeper carries out the request");
    }

    /// Returns a path and all below it, each after its parent.
    pub fn tree(&self, top: &str) -> Vec<String> {
        let mut all = vec![top.to_owned()];
        let mut next = 0;
        while let Some(parent) = all.get(next).cloned() {
            let path = |name| format!("{}/{name}", parent.trim_end_matches('/'));
            all.extend(self.children(&parent).into_iter().map(path));
            next += 1;
        }
        all
    }

    /// Creates znodes with their data, in this order.
    pub fn create(&self, znodes: &[(impl AsRef<str>, impl AsRef<[u8]>)]) {
        self.create_with(Acls::creator_all(), znodes);
    }

    /// Does the same as a fleet without credentials does.
    pub fn create_open(&self, znodes: &[(impl AsRef<str>, impl AsRef<[u8]>)]) {
        self.create_with(Acls::anyone_all(), znodes);
    }

    fn create_with(&self, acls: Acls<'_>, znodes: &[(impl AsRef<str>, impl AsRef<[u8]>)]) {
        let options = CreateMode::Persistent.with_acls(acls);
        for znodes in znodes.chunks(PER_TRANSACTION) {
            let mut writer = self.client.new_multi_writer();
            for (path, data) in znodes {
                writer
                    .add_create(path.as_ref(), data.as_ref(), &options)
                    .expect("ZooKeeper carries out the request");
            }
            self.runtime
                .block_on(writer.commit())
                .expect("ZooKeeper carries out the request");
        }
    }

    /// Stores a table of API keys in a fleet that has no keys. They belong to `partners/seeded-N`, and nobody can use
    /// them.
    pub fn create_key_table(&self, count: u64) {
        let mut shards = vec![Vec::new(); 256];
        for number in 0..count {
            let shard = number
                .to_le_bytes()
                .into_iter()
                .fold(0, |shard, byte| shard ^ byte);
            shards[usize::from(shard)].push(seeded_key(number));
        }
        self.create(&[("/api-keys", "")]);
        for (index, rows) in shards.iter().enumerate() {
            self.create(&[(
                format!("/api-keys/{index:02x}"),
                format!(r#"{{"format":1,"rows":[{}]}}"#, rows.join(",")),
            )]);
        }
        self.write("/api-keys", b"{}");
    }

    /// Adds such keys with a znode each, as release 0.8.0 stores the first 10,000.
    pub fn create_single_keys(&self, count: u64) {
        self.create(&Vec::from_iter((0..count).map(|number| {
            (format!("/api-keys/{number:012x}"), seeded_key(number))
        })));
    }

    /// Deletes znodes with all below them, in one transaction.
    pub fn delete(&self, paths: &[&str]) {
        wait_until(
            "nobody changes the znodes between their listing and their deletion",
            || self.try_delete(paths),
        );
    }

    fn try_delete(&self, paths: &[&str]) -> bool {
        let all = Vec::from_iter(paths.iter().flat_map(|path| self.tree(path)));
        let mut writer = self.client.new_multi_writer();
        for path in all.iter().rev() {
            writer
                .add_delete(path, None)
                .expect("ZooKeeper carries out the request");
        }
        self.runtime.block_on(writer.commit()).is_ok()
    }
}

/// The znode that registers a daemon in the fleet `test`, without that daemon. It is deleted when this is dropped.
pub struct Registration {
    znodes: Znodes,
    path: String,
}

impl Registration {
    /// Registers a daemon of version 0.0.9, which is too old. Waits until the id is free.
    pub fn create(servers: &str, id: &str, name: &str) -> Self {
        let record = json!({
            "node": id,
            "name": name,
            "address": "",
            "version": "0.0.9",
            "weight": 1,
            "boot_id": "",
        })
        .to_string();
        let path = format!("/live/{id}");
        let znodes = Znodes::connect(servers);
        wait_until("no daemon has the id", || znodes.read(&path).is_none());
        let options = CreateMode::Ephemeral.with_acls(Acls::creator_all());
        znodes
            .runtime
            .block_on(znodes.client.create(&path, record.as_bytes(), &options))
            .expect("ZooKeeper carries out the request");
        Self { znodes, path }
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        let Znodes { client, runtime } = &self.znodes;
        // This fails if the test has stopped the server.
        let _ =
            runtime.block_on(async { timeout(DEADLINE, client.delete(&self.path, None)).await });
    }
}

fn seeded_key(number: u64) -> String {
    format!(
        r#"{{"sha256":"{number:012x}{:052}","auth":"partners","customer":"seeded-{number}","plan":null,"scopes":[],"created_at_seconds":1798000000}}"#,
        0
    )
}
