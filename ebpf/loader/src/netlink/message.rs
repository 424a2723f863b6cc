//! The form of netlink's messages and attributes.

use std::{io, iter};

const HEADER_BYTES: usize = size_of::<libc::nlmsghdr>();
const ATTRIBUTE_HEADER_BYTES: usize = 4;
/// Messages and attributes are padded to this many bytes.
const ALIGNMENT: usize = 4;

/// A message without its netlink header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Message<'a> {
    pub(super) kind: u16,
    pub(super) body: &'a [u8],
}

/// Returns a request to the kernel.
pub(super) fn request(kind: u16, flags: i32, body: &[u8]) -> Vec<u8> {
    let length = (HEADER_BYTES + body.len()) as u32;
    let flags = (libc::NLM_F_REQUEST | flags) as u16;
    // The sequence number and the sender stay zero, since each socket has one request at a time.
    let header: [&[u8]; 4] = [
        &length.to_ne_bytes(),
        &kind.to_ne_bytes(),
        &flags.to_ne_bytes(),
        &[0; 8],
    ];
    [&header.concat(), body].concat()
}

/// Returns an attribute with its padding.
pub(super) fn attribute(kind: u16, value: &[u8]) -> Vec<u8> {
    let length = (ATTRIBUTE_HEADER_BYTES + value.len()) as u16;
    let mut bytes = [&length.to_ne_bytes(), &kind.to_ne_bytes(), value].concat();
    bytes.resize(bytes.len().next_multiple_of(ALIGNMENT), 0);
    bytes
}

/// Splits a datagram into its messages.
pub(super) fn messages(datagram: &[u8]) -> io::Result<Vec<Message<'_>>> {
    let mut messages = Vec::new();
    let mut rest = datagram;
    while !rest.is_empty() {
        let parts = word(rest, 0).and_then(|length| {
            let length = length as usize;
            Some((length, half(rest, 4)?, rest.get(HEADER_BYTES..length)?))
        });
        let (length, kind, body) = parts.ok_or(io::ErrorKind::InvalidData)?;
        messages.push(Message { kind, body });
        rest = rest
            .get(length.next_multiple_of(ALIGNMENT)..)
            .unwrap_or_default();
    }
    Ok(messages)
}

/// Returns the value of the first attribute of this kind.
pub(super) fn find(attributes: &[u8], kind: u16) -> Option<&[u8]> {
    const FLAGS: u16 = (libc::NLA_F_NESTED | libc::NLA_F_NET_BYTEORDER) as u16;
    let mut all = records(attributes, ATTRIBUTE_HEADER_BYTES);
    let found = all.find(|one| half(one, 2).is_some_and(|found| found & !FLAGS == kind));
    found?.get(ATTRIBUTE_HEADER_BYTES..)
}

/// Returns the number in the first attribute of this kind.
pub(super) fn number(attributes: &[u8], kind: u16) -> Option<u32> {
    word(find(attributes, kind)?, 0)
}

/// Returns the text in the first attribute of this kind; empty if there is none.
pub(super) fn text(attributes: &[u8], kind: u16) -> String {
    let value = find(attributes, kind).unwrap_or_default();
    let mut parts = value.split(|byte| *byte == 0);
    String::from_utf8_lossy(parts.next().unwrap_or_default()).into_owned()
}

/// Splits bytes into padded records that begin with their length, up to the first one that is shorter than `least`.
pub(super) fn records(bytes: &[u8], least: usize) -> impl Iterator<Item = &[u8]> {
    let mut rest = bytes;
    iter::from_fn(move || {
        let length = usize::from(half(rest, 0)?);
        let record = rest.get(..length).filter(|_| length >= least)?;
        rest = rest
            .get(length.next_multiple_of(ALIGNMENT)..)
            .unwrap_or_default();
        Some(record)
    })
}

pub(super) fn half(bytes: &[u8], offset: usize) -> Option<u16> {
    Some(u16::from_ne_bytes(*bytes.get(offset..)?.first_chunk()?))
}

pub(super) fn word(bytes: &[u8], offset: usize) -> Option<u32> {
    Some(u32::from_ne_bytes(*bytes.get(offset..)?.first_chunk()?))
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*, test_runner::RngSeed};

    use super::*;

    #[test]
    fn attributes_are_found_after_padding() {
        // Kind 1 with five bytes, padded to eight; kind 2 with a word.
        let bytes = [5, 0, 1, 0, 9, 0, 0, 0, 8, 0, 2, 0, 7, 0, 0, 0];
        assert_eq!(find(&bytes, 1), Some(&[9][..]));
        assert_eq!(number(&bytes, 2), Some(7));
        assert_eq!(find(&bytes, 3), None);
        assert_eq!(find(&bytes[..10], 2), None);
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn written_attributes_are_read_back(values in vec(vec(any::<u8>(), 0..9), 0..8)) {
            let numbered = || (1..).zip(&values);
            let body = Vec::from_iter(numbered().flat_map(|(kind, value)| attribute(kind, value)));
            let datagram = request(16, 0, &body).repeat(2);
            prop_assert_eq!(messages(&datagram).unwrap(), [Message { kind: 16, body: &body }; 2]);
            for (kind, value) in numbered() {
                prop_assert_eq!(find(&body, kind), Some(&value[..]));
            }
        }

        #[test]
        fn any_bytes_yield_no_more_than_they_hold(bytes in vec(prop_oneof![Just(0), 0..40_u8], 0..96)) {
            let bodies = messages(&bytes).unwrap_or_default();
            let held: usize = bodies.iter().map(|one| HEADER_BYTES + one.body.len()).sum();
            prop_assert!(held <= bytes.len());
            prop_assert!(records(&bytes, 4).map(<[u8]>::len).sum::<usize>() <= bytes.len());
        }
    }
}
