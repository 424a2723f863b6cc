//! Direct access to the znodes of a fleet, to look at them and to damage them.

use std::time::Duration;

use tokio::runtime::{Builder, Runtime};
use weir_testkit::wait_until;
use zookeeper_client::{Acls, Client, CreateMode, Error};

/// Number of znodes that one transaction creates.
const PER_TRANSACTION: usize = 1_000;

/// A client whose paths begin at the root of the fleet `test`.
pub(crate) struct Znodes {
    client: Client,
    runtime: Runtime,
}

impl Znodes {
    pub(crate) fn connect(servers: &str) -> Self {
        Self::below(servers, "/weir/test")
    }

    /// Connects a client whose paths begin at another root.
    pub(crate) fn below(servers: &str, root: &str) -> Self {
        let runtime = Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .unwrap();
        let connector = Client::connector().with_session_timeout(Duration::from_secs(60));
        let root = format!("{servers}{root}");
        let client = runtime.block_on(connector.connect(&root)).unwrap();
        Self { client, runtime }
    }

    /// Returns the data of a znode; `None` if it does not exist.
    pub(crate) fn read(&self, path: &str) -> Option<Vec<u8>> {
        match self.runtime.block_on(self.client.get_data(path)) {
            Err(Error::NoNode) => None,
            read => Some(read.unwrap().0),
        }
    }

    pub(crate) fn children(&self, path: &str) -> Vec<String> {
        match self.runtime.block_on(self.client.list_children(path)) {
            Err(Error::NoNode) => Vec::new(),
            listed => listed.unwrap(),
        }
    }

    pub(crate) fn write(&self, path: &str, data: &[u8]) {
        self.runtime
            .block_on(self.client.set_data(path, data, None))
            .unwrap();
    }

    pub(crate) fn create(&self, znodes: &[(impl AsRef<str>, impl AsRef<[u8]>)]) {
        let options = CreateMode::Persistent.with_acls(Acls::anyone_all());
        for znodes in znodes.chunks(PER_TRANSACTION) {
            let mut writer = self.client.new_multi_writer();
            for (path, data) in znodes {
                writer
                    .add_create(path.as_ref(), data.as_ref(), &options)
                    .unwrap();
            }
            self.runtime.block_on(writer.commit()).unwrap();
        }
    }

    /// Deletes znodes with all below them, in one transaction.
    pub(crate) fn delete(&self, paths: &[&str]) {
        wait_until(
            "nobody changes the znodes between their listing and their deletion",
            || self.try_delete(paths),
        );
    }

    fn try_delete(&self, paths: &[&str]) -> bool {
        let mut all = Vec::from_iter(paths.iter().map(|path| (*path).to_owned()));
        let mut next = 0;
        while let Some(parent) = all.get(next).cloned() {
            all.extend(
                self.children(&parent)
                    .iter()
                    .map(|name| format!("{parent}/{name}")),
            );
            next += 1;
        }
        let mut writer = self.client.new_multi_writer();
        for path in all.iter().rev() {
            writer.add_delete(path, None).unwrap();
        }
        self.runtime.block_on(writer.commit()).is_ok()
    }
}
