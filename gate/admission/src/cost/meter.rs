//! The cost of one answer.

use std::{ops::Range, sync::Arc};

use http::{
    HeaderMap, StatusCode, Uri,
    header::{CONTENT_ENCODING, CONTENT_TYPE},
};
use weir_counting::{Charge, Limit};
use weir_fields::content_length;

use super::{
    events::Events,
    frames::Frames,
    providers,
    scanner::Scanner,
    tally::{BYTES_PER_TOKEN, Tally},
    tariff::{Stated, Tariff},
};

/// The tokens that one byte of a compressed prompt may stand for. gzip shrinks a text to a thousandth at best.
const MAX_TOKENS_PER_COMPRESSED_BYTE: u64 = 256;
/// The values of `Content-Encoding` that mean no compression. Some programs put their character set there.
const PLAIN_CODINGS: [&[u8]; 5] = [b"", b"identity", b"none", b"utf-8", b"utf8"];
/// The least growth of a prompt that is charged during its upload. Smaller chunks cause no further charges.
const MIN_GROWTH_TOKENS: u32 = 256;

/// The cost of an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cost {
    /// The answer stated it.
    Read(u32),
    /// The answer stated none, or was cut off.
    Estimated(u32),
}

impl Cost {
    pub(crate) const fn tokens(self) -> u32 {
        let (Self::Read(tokens) | Self::Estimated(tokens)) = self;
        tokens
    }
}

/// The way in which a body holds JSON documents.
enum Framing {
    /// One document, an array of them, or one on each line.
    Json,
    /// The same under another media type. The body may be a model's bare output, which the client can dictate.
    Unknown,
    Events(Events),
    Frames(Box<Frames>),
    /// The body is compressed, or has not begun.
    Unreadable,
}

impl Framing {
    fn of(headers: &HeaderMap) -> Self {
        let media_type = headers
            .get(CONTENT_TYPE)
            .and_then(|value| value.to_str().ok()?.split(';').next())
            .map(|name| name.trim().to_ascii_lowercase());
        match media_type.as_deref() {
            _ if is_compressed(headers) => Self::Unreadable,
            Some("text/event-stream") => Self::Events(Events::new()),
            Some("application/vnd.amazon.eventstream") => Self::Frames(Box::new(Frames::new())),
            Some(name) if !name.contains("json") => Self::Unknown,
            _ => Self::Json,
        }
    }
}

/// The facts about a request that an estimate needs.
struct Prompt {
    path: String,
    declared_bytes: Option<u64>,
    forwarded_bytes: u64,
    /// The estimate at which the factor for a compressed prompt ends; `None` for a plain prompt.
    max_assumed_tokens: Option<u64>,
}

impl Prompt {
    /// Estimates the tokens in `bytes` of the body.
    fn tokens(&self, bytes: u64) -> u64 {
        if let Some(most) = self.max_assumed_tokens {
            let assumed = bytes.saturating_mul(MAX_TOKENS_PER_COMPRESSED_BYTE);
            assumed.min(most).max(bytes)
        } else {
            bytes / BYTES_PER_TOKEN
        }
    }
}

/// A reader of one answer, for one limit. It is boxed, since the limits without a cost have room for one too.
pub(crate) struct Meter(Box<Reading>);

struct Reading {
    tariff: Arc<Tariff>,
    /// The least amount of an estimate.
    reserve: u32,
    prompt: Prompt,
    /// The tokens that a quota has taken so far, and the most that it takes, if the prompt has no declared length.
    growth: Option<Range<u32>>,
    is_error: bool,
    tokens_in_head: Option<u64>,
    framing: Framing,
    scanner: Scanner,
    tally: Tally,
}

impl Meter {
    /// Returns the meter of the request with this target and these headers.
    pub(crate) fn new(tariff: &Arc<Tariff>, reserve: u32, uri: &Uri, headers: &HeaderMap) -> Self {
        Self(Box::new(Reading {
            tariff: tariff.clone(),
            reserve,
            prompt: Prompt {
                path: uri.path().to_owned(),
                declared_bytes: content_length(headers),
                forwarded_bytes: 0,
                max_assumed_tokens: (tariff.is_for_models() && is_compressed(headers))
                    .then_some(tariff.compressed_prompt_tokens),
            },
            growth: None,
            is_error: false,
            tokens_in_head: None,
            framing: Framing::Unreadable,
            scanner: Scanner::new(tariff.paths.clone()),
            tally: Tally::default(),
        }))
    }

    /// Raises the charge of a quota to the estimate of the prompt, so that parallel prompts count against each other.
    ///
    /// The overdraft grows alike, so an estimate never refuses its own request. A rate needs none of this: it keeps
    /// an excess as a debt, while a quota forgets it with the window.
    pub(crate) fn with_prompt(&mut self, mut charge: Charge) -> Charge {
        let Reading {
            tariff,
            reserve,
            prompt,
            growth,
            ..
        } = &mut *self.0;
        if let Limit::Quota { quota, .. } = charge.whole().limit
            && tariff.is_for_models()
        {
            let Some(bytes) = prompt.declared_bytes else {
                *growth = Some(*reserve..quota);
                return charge;
            };
            let estimate = saturated(prompt.tokens(bytes)).min(quota);
            charge.overdraft = estimate.saturating_sub(*reserve);
            charge.hits += i64::from(charge.overdraft);
        }
        charge
    }

    /// Returns true if [`Self::with_prompt`] has found no length.
    pub(crate) fn awaits_prompt(&self) -> bool {
        self.0.growth.is_some()
    }

    /// Returns the further tokens that the quota takes when such a prompt has reached `bytes`.
    pub(crate) fn take_growth(&mut self, bytes: u64) -> Option<u32> {
        let growth = self.0.growth.as_mut()?;
        let estimate = saturated(self.0.prompt.tokens(bytes));
        if growth.start >= growth.end || estimate.saturating_sub(growth.start) < MIN_GROWTH_TOKENS {
            return None;
        }
        let tokens = estimate.min(growth.end) - growth.start;
        growth.start += tokens;
        Some(tokens)
    }

    /// Takes the number of bytes of the request's body that were forwarded.
    pub(crate) fn set_request_bytes(&mut self, bytes: u64) {
        self.0.prompt.forwarded_bytes = bytes;
    }

    pub(crate) fn begin(&mut self, status: StatusCode, headers: &HeaderMap) {
        let reading = &mut *self.0;
        reading.framing = Framing::of(headers);
        // After a timeout the service may have done all the work.
        reading.is_error =
            status >= StatusCode::BAD_REQUEST && status != StatusCode::GATEWAY_TIMEOUT;
        // The head of a stream precedes the output.
        let is_stream = matches!(reading.framing, Framing::Events(_) | Framing::Frames(_));
        if reading.tariff.is_for_models() && !is_stream {
            reading.tokens_in_head = providers::tokens_in(headers);
        }
    }

    pub(crate) fn read(&mut self, bytes: &[u8]) {
        let Reading {
            framing,
            scanner,
            tally,
            ..
        } = &mut *self.0;
        match framing {
            Framing::Json | Framing::Unknown => {
                bytes.iter().for_each(|&byte| scanner.push(byte, tally))
            }
            Framing::Events(events) => events.read(bytes, scanner, tally),
            Framing::Frames(frames) => frames.read(bytes, scanner, tally),
            Framing::Unreadable => {}
        }
    }

    /// Returns the stated tokens, plus an estimate for the prompt and the output that they do not cover. It logs a
    /// warning if the prompt has to be estimated.
    pub(crate) fn cost(&self, is_complete: bool) -> Cost {
        let Reading {
            tariff,
            reserve,
            prompt,
            is_error,
            tally,
            ..
        } = &*self.0;
        let estimate = |tokens: u64| {
            saturated(tokens.saturating_add(tally.uncovered().tokens())).max(*reserve)
        };
        match self.0.stated(is_complete) {
            Stated::All(tokens) => Cost::Read(saturated(tokens)),
            Stated::WithPrompt(tokens) => Cost::Estimated(estimate(tokens)),
            Stated::WithoutPrompt(tokens) if *is_error => Cost::Estimated(saturated(tokens)),
            Stated::WithoutPrompt(tokens) => {
                let tokens = estimate(tokens.saturating_add(prompt.tokens(prompt.forwarded_bytes)));
                tariff.warn_of_estimate(&prompt.path, tokens, is_complete);
                Cost::Estimated(tokens)
            }
        }
    }
}

impl Reading {
    /// Returns the tokens that the head and the body have stated.
    fn stated(&self, is_complete: bool) -> Stated {
        let in_body = self.tariff.stated(&self.tally, is_complete);
        let (Stated::All(tokens) | Stated::WithPrompt(tokens) | Stated::WithoutPrompt(tokens)) =
            in_body;
        // A number that may be dictated or incomplete must not undercut the estimate.
        let is_doubtful = self.tariff.is_for_models()
            && (matches!(self.framing, Framing::Unknown) || self.tally.is_in_first_count());
        match self.tokens_in_head {
            Some(in_head) => Stated::All(in_head.max(tokens)),
            None if is_doubtful && tokens < self.prompt.tokens(self.prompt.forwarded_bytes) => {
                Stated::WithoutPrompt(0)
            }
            None => in_body,
        }
    }
}

pub(crate) fn is_compressed(headers: &HeaderMap) -> bool {
    let mut codings = headers.get_all(CONTENT_ENCODING).iter();
    let is_plain = |coding: &[u8]| {
        PLAIN_CODINGS
            .iter()
            .any(|plain| coding.eq_ignore_ascii_case(plain))
    };
    !codings.all(|coding| is_plain(coding.as_bytes()))
}

fn saturated(tokens: u64) -> u32 {
    tokens.try_into().unwrap_or(u32::MAX)
}
