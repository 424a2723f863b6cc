//! Starts the parts of a fleet's member.

use std::fs::File;

use anyhow::Context;
use tracing::warn;
use weir_coord::{
    fleet::{Fleet, Host},
    grpc::{Security, Streams},
    locks::expire_kept_locks,
    zookeeper::{self, ZooKeeperHandle, keep_fences_growing},
};
use weir_coord_core::{member::Memory, record::LiveRecord};
use weir_loader::Dataplane;
use weir_model::Term;

use super::{
    protection::Protection,
    resources::FleetSockets,
    services::{Handles, serve_fleet, serve_gates, serve_locks, serve_registries},
    timing,
};
use crate::{
    bans::{BanHost, Bans},
    config::{FleetSettings, NodeConfig},
    daemon::{Enforcement, FleetMode, FleetServices, Gates},
    fleet_traffic::FleetTraffic,
    home::SavedHome,
    judging::{Judging, PendingTallies},
    regions::{
        replication::{copy_bans, copy_documents},
        world::World,
    },
    requests::{LocalCopy, follow_strict_since},
    rpc::RequestSender,
    serve::{
        gate::{Leases, PortDefaults, Tunnels},
        locks::{LockHost, LocksService, keep_highest_fence},
    },
    version::Commit,
};

/// The settings and connections with which a host joins its fleet.
pub(super) struct Applicant<'a> {
    pub(super) config: &'a NodeConfig,
    pub(super) settings: &'a FleetSettings,
    pub(super) ensemble: zookeeper::Settings,
    pub(super) protection: Protection,
    pub(super) security: Security,
    pub(super) commit: Commit,
    /// True if the bans in the kernel are those of another fleet.
    pub(super) has_foreign_bans: bool,
    /// The highest term that this host had promised before the start.
    pub(super) saved_term: Term,
    pub(super) saved_memory: Option<Memory>,
}

/// The parts of a member that has begun to join.
pub(super) struct Started {
    pub(super) mode: FleetMode,
    pub(super) handles: Handles,
    pub(super) locks: LocksService,
}

impl Applicant<'_> {
    /// Opens the ZooKeeper session, reads this host's copies of the fleet's data, and starts their tasks and services.
    pub(super) async fn start(
        self,
        sockets: FleetSockets,
        enforcement: &mut Enforcement,
        daemon: RequestSender,
    ) -> anyhow::Result<Started> {
        let config = self.config;
        let state_dir = &config.state_dir;
        let home = SavedHome::open(state_dir, &config.fleet);
        enforcement.stop_waiting_for_disk();
        let live = self.registration(enforcement.dataplane());
        let (zookeeper, events) =
            zookeeper::spawn_at_home(self.ensemble.clone(), live, home.subscribe());
        let (requests, bans) = self.follow_data(&zookeeper, enforcement).await;
        let tallies = PendingTallies::default();
        let judging = Judging::start(
            requests.clone(),
            tallies.clone(),
            state_dir,
            self.security.clone(),
        );
        let counts = judging.service();
        let tunnels = Tunnels::new(daemon.clone(), self.security.clone());
        let handles = Handles::new(
            daemon.clone(),
            self.security.clone(),
            bans.clone(),
            Some(requests.clone()),
        );

        let locks = self.start_locks(&zookeeper, daemon.clone());
        if let Some(listener) = sockets.locks {
            serve_locks(listener, locks.clone())?;
        }
        if self.protection.is_insecure {
            warn!(
                listen = %self.settings.grpc.listen,
                "this node is insecure: callers without the secret may be able to read and change the fleet, \
                 here or in ZooKeeper; remove `insecure` once every host has the secret"
            );
        }
        let streams = Streams::default();
        let inbound = serve_fleet(
            sockets.nodes,
            streams.clone(),
            &handles,
            &requests,
            &tunnels,
            &counts,
        )?;
        let fleet = self.join(zookeeper, streams);
        tokio::spawn(copy_documents(requests.clone(), daemon));
        tokio::spawn(follow_strict_since(requests.clone(), fleet.strict_since()));
        let traffic = FleetTraffic::open(config).inspect(FleetTraffic::start);
        let advertise = &self.settings.grpc.advertise;
        let discovered = serve_registries(
            sockets.services,
            self.ensemble.clone(),
            &requests,
            advertise,
        )?;
        let gates = match sockets.gates {
            Some((listener, lock_file)) => {
                let leases = self.leases(lock_file, tunnels)?;
                let old = serve_gates(
                    listener,
                    &leases,
                    &handles,
                    &requests,
                    discovered.clone(),
                    &counts,
                )?;
                Some(Gates { leases, old })
            }
            None => None,
        };
        let services = FleetServices {
            events,
            inbound,
            home,
            requests,
            bans,
            judging,
            tallies,
            discovered,
            traffic,
            gates,
        };
        Ok(Started {
            mode: FleetMode::new(config.node.id, fleet, services, enforcement),
            handles,
            locks,
        })
    }

    fn registration(&self, dataplane: Option<&Dataplane>) -> LiveRecord {
        let config = self.config;
        LiveRecord {
            node: config.node.id,
            name: config.node.name.clone(),
            address: self.settings.grpc.advertise.clone(),
            version: self.commit.version(),
            weight: if config.interfaces.is_empty() {
                0
            } else {
                config.node.weight
            },
            boot_id: weir_system::boot_id().unwrap_or_default(),
            // Release 0.8.0 tests this.
            reads: weir_language::LANGUAGE_LEVEL,
            zone: config.node.zone.clone(),
            limit_slots: dataplane.map(Dataplane::limit_slots),
        }
    }

    /// Reads the saved state of the region, the bans and the requests file, and follows ZooKeeper from there.
    async fn follow_data(
        &self,
        zookeeper: &ZooKeeperHandle,
        enforcement: &mut Enforcement,
    ) -> (LocalCopy, Bans) {
        let config = self.config;
        let store = zookeeper.store();
        let world = World::start(
            store.clone(),
            &config.state_dir,
            &config.fleet,
            self.security.clone(),
        );
        zookeeper.stamp_with(world.store().clone(), weir_language::portion::stamped);
        let mut inherited = enforcement.inherited_bans();
        if let Some(held) = inherited.held.as_mut().filter(|_| self.has_foreign_bans) {
            held.clear();
        }
        let host = BanHost {
            world: Some(world.clone()),
            ..super::ban_host(config)
        };
        let bans = Bans::start(host, Some(store.clone()), inherited).await;
        tokio::spawn(copy_bans(world.clone(), bans.clone()));
        (LocalCopy::start(store, &config.state_dir, world), bans)
    }

    fn start_locks(&self, zookeeper: &ZooKeeperHandle, daemon: RequestSender) -> LocksService {
        let config = self.config;
        let highest_fence = keep_highest_fence(&config.state_dir);
        tokio::spawn(keep_fences_growing(zookeeper, highest_fence.clone()));
        let host = LockHost {
            zookeeper: self.ensemble.clone(),
            node: config.node.id,
            name: config.node.name.clone(),
            paths: config.locks.paths.clone(),
            highest_fence,
        };
        LocksService::new(host, daemon)
    }

    /// Creates this host's part in the protocol, with the terms that it has saved.
    fn join(&self, zookeeper: ZooKeeperHandle, streams: Streams) -> Fleet {
        let host = Host {
            node: self.config.node.id,
            address: self.settings.grpc.advertise.clone(),
            timing: timing(self.config),
            security: self.security.clone(),
        };
        let mut fleet = Fleet::new(host, zookeeper, streams);
        tokio::spawn(fleet.zookeeper().sweep(self.config.locks.max_once_names));
        let keepers = fleet.lock_keepers();
        tokio::spawn(expire_kept_locks(
            fleet.zookeeper(),
            weir_loader::now,
            keepers,
        ));
        fleet.remember_term(self.saved_term);
        if let Some(memory) = self.saved_memory.clone() {
            fleet.remember(memory);
        }
        fleet
    }

    fn leases(&self, lock_file: File, tunnels: Tunnels) -> anyhow::Result<Leases> {
        let port = PortDefaults {
            listen: self.settings.grpc.listen,
            advertise: self.settings.grpc.advertise.clone(),
            is_insecure: self.protection.is_insecure,
            secret: self.protection.secret.clone(),
        };
        let departure_ms = weir_system::other_fleet::latest_ms(&self.config.state_dir);
        Leases::new(self.config.node.id, port, departure_ms, lock_file, tunnels)
            .context("cannot issue the certificate of this host's gate")
    }
}
