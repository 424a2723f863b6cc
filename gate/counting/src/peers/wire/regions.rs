//! Conversions of the messages about loans between regions.

use std::num::NonZeroU32;

use weir_gate_core::{
    Call, Demand, Grant, LoanRole, Notice, OtherRegion, Purpose, RegionId, Reply,
};
use weir_model::regions::MAX_REGIONS;
use weir_proto::{
    WireError,
    gate::v1::{self, ask},
    regions::{
        places_from_wire,
        v1::{TokenCall, TokenRegions, TokenReply, token_call::Kind},
    },
};

use super::{decode_block, decode_charge, encode_block, encode_charge};
use crate::records::required;

/// The largest value of [`Demand::kept_thousandths`].
const WHOLE_PART: u16 = 1_000;

pub(crate) fn encode_call(Call { id, purpose }: Call) -> TokenCall {
    let (charge, kind) = match purpose {
        Purpose::Ping => (None, None),
        Purpose::Ask(charge, demand) => (Some(charge), Some(Kind::Demand(encode_demand(demand)))),
        Purpose::Refund(charge, block) => (Some(charge), Some(Kind::Refund(encode_block(block)))),
    };
    let charge = charge.map(encode_charge);
    TokenCall { id, charge, kind }
}

/// Returns the call in a message; `None` for a kind of a later release.
pub(crate) fn decode_call(
    TokenCall { id, charge, kind }: TokenCall,
) -> Result<Option<Call>, WireError> {
    let purpose = match kind {
        None if charge.is_none() => Purpose::Ping,
        None => return Ok(None),
        Some(Kind::Demand(demand)) => Purpose::Ask(decode_charge(charge)?, decode_demand(demand)?),
        Some(Kind::Refund(block)) => Purpose::Refund(decode_charge(charge)?, decode_block(block)),
    };
    Ok(Some(Call { id, purpose }))
}

pub(crate) fn encode_reply(Reply { id, grant }: Reply) -> TokenReply {
    TokenReply {
        id,
        block: grant.map(|grant| encode_block(grant.block)),
        left: grant.map_or(0, |grant| grant.left),
        is_short: grant.is_some_and(|grant| grant.is_short),
    }
}

pub(crate) fn decode_reply(reply: TokenReply) -> Reply {
    let grant = reply.block.map(|block| Grant {
        block: decode_block(block),
        left: reply.left,
        is_short: reply.is_short,
    });
    Reply {
        id: reply.id,
        grant,
    }
}

pub(crate) fn decode_regions(list: &TokenRegions) -> Result<Vec<OtherRegion>, WireError> {
    let regions = list.places.iter().take(MAX_REGIONS).map(|(&id, places)| {
        Ok(OtherRegion {
            id: required(decode_region(id), "TokenRegions.places")?,
            places: places_from_wire("TokenRegions.places", places)?,
        })
    });
    regions.collect()
}

pub(super) fn encode_region(region: Option<RegionId>) -> u32 {
    region.map_or(0, |RegionId(id)| id.get())
}

pub(crate) fn decode_region(id: u32) -> Option<RegionId> {
    NonZeroU32::new(id).map(RegionId)
}

pub(super) fn encode_loan_role(loan_role: LoanRole) -> Option<ask::LoanRole> {
    match loan_role {
        LoanRole::Local => None,
        LoanRole::MayWait => Some(ask::LoanRole::MayWait(true)),
        LoanRole::HasWaited(ms) => Some(ask::LoanRole::WaitedMs(ms.into())),
        LoanRole::Foreign(region, demand) => Some(ask::LoanRole::Foreign(v1::Demand {
            region: encode_region(Some(region)),
            ..encode_demand(demand)
        })),
    }
}

pub(super) fn decode_loan_role(loan_role: Option<ask::LoanRole>) -> Result<LoanRole, WireError> {
    Ok(match loan_role {
        None | Some(ask::LoanRole::MayWait(false)) => LoanRole::Local,
        Some(ask::LoanRole::MayWait(true)) => LoanRole::MayWait,
        Some(ask::LoanRole::WaitedMs(ms)) => LoanRole::HasWaited(ms.try_into().unwrap_or(u16::MAX)),
        Some(ask::LoanRole::Foreign(demand)) => LoanRole::Foreign(
            required(decode_region(demand.region), "Demand.region")?,
            decode_demand(demand)?,
        ),
    })
}

fn encode_demand(demand: Demand) -> v1::Demand {
    v1::Demand {
        region: 0,
        tokens: demand.tokens,
        wanted: demand.wanted,
        kept_thousandths: demand.kept_thousandths.into(),
        window_end_s: demand.window_end_s,
        unix_s: demand.unix_s,
        notice: match demand.notice {
            None => v1::Notice::None,
            Some(Notice::Ceiling) => v1::Notice::Ceiling,
            Some(Notice::Check) => v1::Notice::Check,
            Some(Notice::Collection) => v1::Notice::Collection,
        }
        .into(),
    }
}

fn decode_demand(demand: v1::Demand) -> Result<Demand, WireError> {
    let kept = u16::try_from(demand.kept_thousandths).ok();
    Ok(Demand {
        tokens: demand.tokens,
        wanted: demand.wanted,
        kept_thousandths: kept
            .filter(|&kept| kept <= WHOLE_PART)
            .ok_or(WireError::TooLarge {
                field: "Demand.kept_thousandths",
                found: demand.kept_thousandths.into(),
                most: WHOLE_PART.into(),
            })?,
        window_end_s: demand.window_end_s,
        unix_s: demand.unix_s,
        notice: match demand.notice() {
            v1::Notice::None => None,
            v1::Notice::Ceiling => Some(Notice::Ceiling),
            v1::Notice::Check => Some(Notice::Check),
            v1::Notice::Collection => Some(Notice::Collection),
        },
    })
}
