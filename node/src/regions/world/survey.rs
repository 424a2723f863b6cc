//! The state of all regions, for operators and metrics.

use std::time::Duration;

use weir_coord_core::regions::RegionState;
use weir_model::{
    exposition::{Exposition, Kind},
    names::join_names,
    regions::{Places, Region},
    time::millis,
};
use weir_proto::regions::{
    Currency,
    v1::{self, LinkState},
};

use super::{LinkError, World, links::has_had_places};

/// Age from which the leader's last attempt to reach a region says nothing. An attempt takes at most 6 s.
const MAX_RESULT_AGE: Duration = Duration::from_secs(8);

impl World {
    /// Returns the state of this region; `None` unless this node leads it.
    pub(crate) fn condition(&self, state: &RegionState) -> Option<v1::Condition> {
        self.is_leader().then(|| {
            let mut problems = Vec::from_iter(self.problem_of_portion(state));
            problems.extend(self.problem_of_raise(state));
            problems.extend(self.0.problems.borrow().values().cloned());
            let missing_bans = self.0.missing_bans.borrow().clone();
            problems.extend(missing_bans.values().cloned());
            let missing_bans = missing_bans.into_iter();
            let loans = self.tick_state().packet_loans;
            v1::Condition {
                lends_packets: loans.takes_part,
                borrowed: loans.borrowed,
                held_percent: state.portion().places.percent(),
                progress: self.0.progress.borrow().clone(),
                problems,
                unreached: self.unreached(state).collect(),
                missing_bans: (missing_bans.map(|((region, _), cause)| (region, cause))).collect(),
            }
        })
    }

    /// Returns the other members that the last attempt has not reached, each with the cause.
    fn unreached(&self, state: &RegionState) -> impl Iterator<Item = (String, String)> {
        let members = state.record().regions.iter();
        let others = members.filter(|region| region.fleet.is_some_and(|id| id != state.fleet()));
        others.filter_map(|region| {
            let links = self.0.links.lock();
            let link = links
                .get(&region.name)
                .filter(|link| link.region.fleet == region.fleet)?;
            Some((region.name.clone(), link.result.as_ref().err()?.to_string()))
        })
    }

    fn problem_of_portion(&self, state: &RegionState) -> Option<String> {
        let held = state.portion().places;
        if state.is_lowering() {
            let obstacle = self.tick_state().enforced.and_then(Result::err);
            let cause = obstacle
                .map(|cause| format!(": {cause}"))
                .unwrap_or_default();
            return Some(format!(
                "not all of its hosts enforce its new portion yet{cause}"
            ));
        }
        let Some(own) = state.own() else {
            return Some(
                "it was removed, and has no portion; `weir apply regions.toml --force --leave` on one of its hosts lets it go on \
                 alone"
                    .to_owned(),
            );
        };
        let awaited = join_names(state.awaited().map(|region| region.name.as_str()))?;
        if !has_had_places(state) {
            return Some(format!(
                "it has no portion until {awaited} have reached it at its `nodes`, and confirmed"
            ));
        }
        (held != own.places).then(|| {
            format!(
                "it has {} %, and waits for the confirmation of {awaited}",
                held.percent()
            )
        })
    }

    /// Returns the problem of packet limits that lack a raised portion.
    fn problem_of_raise(&self, state: &RegionState) -> Option<String> {
        let tick_state = self.tick_state();
        let percent = tick_state.packet_percent?;
        let end = match tick_state.is_on_trial {
            true => "their trial ends",
            false => "their next revision is in force",
        };
        (percent < state.portion().places.percent())
            .then(|| format!("its packet limits keep {percent} % until {end}"))
    }

    /// Returns all regions. The leader has recent results; another node first tries to reach each.
    pub(crate) async fn survey(&self) -> Vec<v1::RegionView> {
        let is_known = |region: &Region| {
            let links = self.0.links.lock();
            let link = links.get(&region.name).filter(|_| self.is_leader());
            link.is_some_and(|link| {
                link.region == *region && link.tried_at.elapsed() < MAX_RESULT_AGE
            })
        };
        let stored = self.stored();
        let others = stored.state.iter().flat_map(RegionState::others);
        let unknown = Vec::from_iter(others.filter(|region| !is_known(region)).cloned());
        self.reach_all(unknown).await;
        self.views()
    }

    /// Returns all regions, as this node has last reached them.
    pub(crate) fn views(&self) -> Vec<v1::RegionView> {
        let stored = self.stored();
        let Some(state) = &stored.state else {
            return Vec::new();
        };
        let members = &state.record().regions;
        let leaving = state.others().filter(|region| !members.contains(region));
        let mut views = Vec::from_iter(members.iter().map(|region| v1::RegionView {
            percent: region.places.percent(),
            is_source: region.name == state.record().source,
            ..match region.fleet == Some(state.fleet()) {
                true => self.own_view(state),
                false => self.view_of(region),
            }
        }));
        // A fleet that was added again has a row already, which asks it to join.
        let namesake = state.record().region(self.name());
        let is_invited = namesake.is_some_and(|region| region.fleet.is_none());
        let outside = (state.own().is_none() && !is_invited).then(|| self.own_view(state));
        let removed = leaving.map(|region| self.view_of(region)).chain(outside);
        views.extend(removed.map(|view| v1::RegionView {
            is_removed: true,
            ..view
        }));
        views
    }

    fn own_view(&self, state: &RegionState) -> v1::RegionView {
        v1::RegionView {
            name: self.name().to_owned(),
            link: LinkState::Here.into(),
            serial: state.record().serial,
            condition: self.condition(state),
            ..v1::RegionView::default()
        }
    }

    fn view_of(&self, region: &Region) -> v1::RegionView {
        let mut view = v1::RegionView {
            name: region.name.clone(),
            link: LinkState::Down.into(),
            ..v1::RegionView::default()
        };
        let links = self.0.links.lock();
        let Some(link) = links.get(&region.name) else {
            view.reason = "the link is being opened".to_owned();
            return view;
        };
        view.serial = link.serial;
        view.condition.clone_from(&link.condition);
        match &link.result {
            Ok(contact) => {
                view.set_link(LinkState::Up);
                view.lacks_leader = contact.condition.is_none();
                view.round_trip_us = contact.round_trip.as_micros() as u64;
            }
            Err(error) => {
                view.set_link(match error {
                    LinkError::Down(_) => LinkState::Down,
                    LinkError::NotJoined => LinkState::NotJoined,
                    // No command waits for it, whatever responds at its address.
                    LinkError::Refused(_) if region.fleet.is_none() => LinkState::NotJoined,
                    LinkError::Refused(_) => LinkState::Refused,
                });
                view.reason = error.to_string();
                view.down_for_ms = millis(link.since.elapsed());
            }
        }
        view
    }

    /// Returns the metrics of the world in Prometheus' text format. Only the leader of a region has any.
    pub(crate) fn metrics(&self) -> String {
        let stored = self.stored();
        let Some(portion) = stored.portion().filter(|_| self.is_leader()) else {
            return String::new();
        };
        let mut views = self.views();
        views.retain(|view| !view.is_removed);
        let mut text = Exposition::with_units();
        text.gauge(
            "weir_region_portion_ratio",
            "The part of the worldwide limits that this region may use now.",
            f64::from(portion.places.percent()) / f64::from(Places::COUNT),
        );
        let mut current = text.family(
            "weir_region_documents_current",
            Kind::Gauge,
            "0 if the region's documents, API keys or overrides differ from the source's.",
        );
        for view in &views {
            current.sample(
                &[("region", &view.name)],
                u8::from(!Currency::of(view, &views).differs()),
            );
        }
        let mut up = text.family(
            "weir_region_up",
            Kind::Gauge,
            "1 if this region's leader reaches the region.",
        );
        for view in &views {
            let is_up = matches!(view.link(), LinkState::Here | LinkState::Up);
            up.sample(&[("region", &view.name)], u8::from(is_up));
        }
        let mut round_trip = text.family(
            "weir_region_round_trip_seconds",
            Kind::Gauge,
            "The duration of the last exchange with the leader of the region.",
        );
        for view in views.iter().filter(|view| view.link() == LinkState::Up) {
            round_trip.sample(
                &[("region", &view.name)],
                Duration::from_micros(view.round_trip_us).as_secs_f64(),
            );
        }
        text.into_text()
    }
}
