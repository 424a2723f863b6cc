//! The service as a part of `weir-gate`: on the gate's counters, with limits from a directory.

use std::{collections::BTreeMap, path::PathBuf, sync::Arc};

use weir_counting::Counting;
use weir_gate_experiments::Live;
use weir_model::exposition::Exposition;
use weir_serving::listen::{Closing, Listener};

use crate::{
    files::directory::Directory, grpc, load_error::LoadError, metrics::prometheus,
    options::Options, reloading, service::Service, settings::Grpc,
};

/// A handle to the service.
#[derive(Clone)]
pub struct Embedded(Arc<Service>);

impl Embedded {
    /// Begins to follow the files, and returns when they were read once.
    pub async fn start(files: PathBuf, options: Options, counting: Counting) -> Self {
        let service = Arc::new(Service::new(options, counting));
        reloading::follow(directory(files), None, &service);
        // The service owns the sender.
        let _ = service
            .watch_health()
            .wait_for(|health| health.has_news)
            .await;
        Self(service)
    }

    /// Reads the files, and returns their warnings.
    pub fn check(files: PathBuf) -> Result<Vec<LoadError>, LoadError> {
        Ok(directory(files).load()?.warnings)
    }

    /// Returns true once valid files were read.
    pub fn has_limits(&self) -> bool {
        self.0.has_limits()
    }

    /// Replaces the experiments.
    pub fn set_experiments(&self, experiments: &[Arc<Live>]) {
        self.0.set_experiments(experiments);
    }

    /// Returns those of `wanted` that are paths of limits, and some other paths unless none is wanted. Each has
    /// the keys that its limit counts by.
    pub fn paths(&self, wanted: &[String]) -> BTreeMap<String, Vec<String>> {
        self.0.paths(wanted)
    }

    /// Serves until `closing`, and then until all calls are answered.
    pub async fn serve(self, listener: Listener, settings: Grpc, closing: Closing) {
        grpc::serve(listener, settings, self.0, closing).await;
    }

    /// Fails all further health checks.
    pub fn announce_stop(&self) {
        self.0.announce_stop();
    }

    /// Appends its metrics and those of the counters, for Prometheus.
    pub fn metrics(&self, page: &mut Exposition) {
        prometheus::write(&self.0.snapshot(), false, page);
    }
}

fn directory(path: PathBuf) -> Directory {
    Directory {
        path,
        // Editors keep copies there.
        ignores_dot_files: true,
        ..Directory::default()
    }
}
