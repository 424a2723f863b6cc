//! Costs of responses, without a network.

mod models;
mod properties;
mod response_json;

use std::{sync::Arc, time::Instant};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use http::{HeaderMap, Uri};
use weir_model::requests::CostSource;

use super::{Cost, Meter, Tariff};
use crate::warning::WARNING_PAUSE;

const JSON: &str = "application/json";
const EVENTS: &str = "Text/Event-Stream; charset=utf-8";
const FRAMES: &str = "application/vnd.amazon.eventstream";

type Headers = Vec<(&'static str, &'static str)>;

/// A request with a reserve of 2, and the head of its response.
struct Call {
    source: CostSource,
    request_headers: Headers,
    request_bytes: u64,
    status: u16,
    headers: Headers,
}

impl Call {
    /// Returns a call to a model, whose prompt has an estimate of 1,000 tokens.
    fn new(media_type: &'static str) -> Self {
        Self {
            source: CostSource::ModelTokens,
            request_headers: Vec::new(),
            request_bytes: 4_000,
            status: 200,
            headers: vec![("content-type", media_type)],
        }
    }

    fn with_sums(media_type: &'static str, sums: &[&str]) -> Self {
        let sums = sums
            .iter()
            .map(|sum| sum.split('+').map(str::to_owned).collect());
        Self {
            source: CostSource::ResponseJson(sums.collect()),
            ..Self::new(media_type)
        }
    }

    /// Returns the cost of a body. It must not depend on the size of the body's parts.
    fn cost(&self, body: impl AsRef<[u8]>, is_complete: bool) -> Cost {
        let map = |headers: &Headers| -> HeaderMap {
            headers
                .iter()
                .map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap()))
                .collect()
        };
        let tariff = Arc::new(Tariff::of("tokens", self.source.clone()));
        let [whole, bytewise] = [usize::MAX, 1].map(|part_bytes| {
            let mut meter = Meter::new(&tariff, 2, &Uri::default(), &map(&self.request_headers));
            meter.set_request_bytes(self.request_bytes);
            meter.begin(self.status.try_into().unwrap(), &map(&self.headers));
            body.as_ref()
                .chunks(part_bytes)
                .for_each(|part| meter.read(part));
            meter.cost(is_complete)
        });
        assert_eq!(whole, bytewise, "{}", body.as_ref().escape_ascii());
        whole
    }
}

fn events(documents: &[&str]) -> String {
    documents
        .iter()
        .flat_map(|data| ["data: ", data, "\n\n"])
        .collect()
}

/// Returns a frame whose headers and checksums would mislead a reader of JSON.
fn frame(payload: &str) -> Vec<u8> {
    let headers = b"\x01a\x07\x00\x13{\"eval_count\":9e9}\"";
    let [all, head] = [16 + headers.len() + payload.len(), headers.len()]
        .map(|length| (length as u32).to_be_bytes());
    [
        &all[..],
        &head,
        b"{[\"\\",
        headers,
        payload.as_bytes(),
        b"\"{{[",
    ]
    .concat()
}

/// Returns a stream of documents in every framing, each with its media type.
fn framings(documents: &[&str]) -> [(&'static str, Vec<u8>); 5] {
    let wrapped = |document: &&str| {
        let digits = BASE64_STANDARD.encode(document).replace('/', "\\/");
        frame(&format!(r#"{{"p":"ab","bytes":"{digits}","q":"cd"}}"#))
    };
    [
        (EVENTS, events(documents).into()),
        ("application/x-ndjson", documents.join("\n").into()),
        (JSON, format!("[{}]", documents.join(",\r\n")).into()),
        (FRAMES, documents.iter().copied().flat_map(frame).collect()),
        (FRAMES, documents.iter().flat_map(wrapped).collect()),
    ]
}

#[test]
fn a_limit_warns_once_a_minute() {
    let tariff = Tariff::of("tokens", CostSource::ModelTokens);
    let start = Instant::now();
    let claims =
        [0, 1, 2, 3, 4].map(|halves| tariff.claim_warning(start + WARNING_PAUSE / 2 * halves));
    assert_eq!(claims, [true, false, true, false, true]);
}
