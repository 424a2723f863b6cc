//! The header of the PROXY protocol, versions 1 and 2.

use std::{io, net::IpAddr};

use tokio::io::{AsyncRead, AsyncReadExt as _};

const SIGNATURE_1: &[u8] = b"PROXY ";
const SIGNATURE_2: &[u8] = b"\r\n\r\n\0\r\nQUIT\n";
/// The longest line of version 1, by its specification.
const MAX_LINE_BYTES: usize = 107;
/// The longest header of version 2, with its extensions. A longer one is invalid.
const MAX_HEADER_BYTES: usize = 4_096;
/// The length of version 2 up to the addresses.
const FIXED_BYTES: usize = 16;

/// The start of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Header {
    /// Another protocol.
    Absent,
    /// A signature with a malformed rest.
    Invalid,
    /// A header with the client's address. Health checks of the proxy have none.
    Valid(Option<IpAddr>),
}

/// Returns the header and its length, or `None` if that needs more bytes.
pub(super) fn parse(bytes: &[u8]) -> Option<(Header, usize)> {
    let (source, length) = if let Some(rest) = bytes.strip_prefix(SIGNATURE_1) {
        let Some(end) = rest.windows(2).position(|pair| pair == b"\r\n") else {
            return (bytes.len() >= MAX_LINE_BYTES).then_some((Header::Invalid, 0));
        };
        (text_source(&rest[..end]), SIGNATURE_1.len() + end + 2)
    } else if let Some(rest) = bytes.strip_prefix(SIGNATURE_2) {
        let [command, family, high, low] = *rest.first_chunk()?;
        let length = FIXED_BYTES + usize::from(u16::from_be_bytes([high, low]));
        if length > MAX_HEADER_BYTES {
            return Some((Header::Invalid, 0));
        }
        (
            binary_source(command, family, bytes.get(FIXED_BYTES..length)?),
            length,
        )
    } else {
        let may_follow = SIGNATURE_1.starts_with(bytes) || SIGNATURE_2.starts_with(bytes);
        return (!may_follow).then_some((Header::Absent, 0));
    };
    Some(source.map_or((Header::Invalid, 0), |source| {
        (Header::Valid(source), length)
    }))
}

/// Reads past the header of a connection, if it has one. Returns the bytes that were read beyond it.
/// The flag is true if there was a header.
pub async fn skip(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<(Vec<u8>, bool)> {
    let mut start = Vec::new();
    while stream.read_buf(&mut start).await? > 0 {
        match parse(&start) {
            Some((Header::Invalid, _)) => return Err(io::ErrorKind::InvalidData.into()),
            Some((_, length)) => return Ok((start.split_off(length), length > 0)),
            None => {}
        }
    }
    Err(io::ErrorKind::UnexpectedEof.into())
}

fn text_source(line: &[u8]) -> Option<Option<IpAddr>> {
    let words: Vec<_> = str::from_utf8(line).ok()?.split(' ').collect();
    match words[..] {
        ["UNKNOWN", ..] => Some(None),
        ["TCP4" | "TCP6", source, _, _, _] => source.parse().ok().map(Some),
        _ => None,
    }
}

fn binary_source(command: u8, family: u8, addresses: &[u8]) -> Option<Option<IpAddr>> {
    const LOCAL: u8 = 0x20;
    const PROXY: u8 = 0x21;
    match (command, family >> 4) {
        (PROXY, 1) => addresses.first_chunk::<4>().map(|&v4| Some(v4.into())),
        (PROXY, 2) => addresses.first_chunk::<16>().map(|&v6| Some(v6.into())),
        (PROXY | LOCAL, _) => Some(None),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_header_is_known_at_its_last_byte() {
        let binary = |rest: &[&[u8]]| [SIGNATURE_2, &rest.concat()].concat();
        let v6 = [0x20, 1, 0xd, 0xb8, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1];
        for (header, source) in [
            (
                b"PROXY TCP4 192.0.2.9 192.0.2.1 5 80\r\n".into(),
                "192.0.2.9",
            ),
            (b"PROXY TCP6 2001:db8::1 ::1 5 80\r\n".into(), "2001:db8::1"),
            (b"PROXY UNKNOWN\r\n".into(), ""),
            (
                binary(&[&[0x21, 0x11, 0, 15, 192, 0, 2, 9], &[0; 11]]),
                "192.0.2.9",
            ),
            (
                binary(&[&[0x21, 0x21, 0, 36], &v6, &[0; 20]]),
                "2001:db8::1",
            ),
            (binary(&[&[0x20, 0, 0, 0]]), ""),
        ] {
            let header: Vec<u8> = header;
            assert!((0..header.len()).all(|length| parse(&header[..length]).is_none()));
            let expected = (Header::Valid(source.parse().ok()), header.len());
            assert_eq!(parse(&[&header, &b"GET"[..]].concat()), Some(expected));
        }
    }

    #[test]
    fn other_starts_are_absent_or_invalid() {
        for (start, expected) in [
            (b"PRI * HTTP/2.0".into(), Header::Absent),
            (b"\r\nGET".into(), Header::Absent),
            (
                b"PROXY TCP4 nobody 192.0.2.1 5 80\r\n".into(),
                Header::Invalid,
            ),
            ([SIGNATURE_1, &[b'x'; 101]].concat(), Header::Invalid),
            (
                [SIGNATURE_2, &[0x21, 0x11, 255, 255]].concat(),
                Header::Invalid,
            ),
            ([SIGNATURE_2, &[0x21, 0x11, 0, 0]].concat(), Header::Invalid),
            ([SIGNATURE_2, &[0x31, 0, 0, 0]].concat(), Header::Invalid),
        ] {
            let start: Vec<u8> = start;
            assert_eq!(parse(&start), Some((expected, 0)), "{start:?}");
        }
    }
}
