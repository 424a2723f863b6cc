//! The parser of commands, which are arrays of bulk strings in RESP2 and RESP3 alike.
//!
//! Inline commands are refused: a web page could send them as the lines of an HTTP request.

use serde::{Deserialize, Serialize};
use smallvec::SmallVec;

use crate::api::MAX_CALL_BYTES;

/// Maximum number of digits of a length.
const MAX_DIGITS: usize = 8;
/// Maximum size of an [`Oversized`] command. A larger one ends its connection.
const MAX_SKIPPED_BYTES: usize = 16 << 20;
/// The size of an empty word.
const MIN_WORD_BYTES: usize = b"$0\r\n\r\n".len();

/// The words of a command. A call with two fields needs no allocation.
pub(super) type Words<'a> = SmallVec<[&'a [u8]; 6]>;

/// The reason why the input does not begin with a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum ParseError {
    /// More input may complete it.
    #[error("the command is incomplete")]
    Incomplete,
    #[error(
        "expected an array of bulk strings, as Redis clients send it; HTTP has a port of its own"
    )]
    Malformed,
    #[error("a command has at most {MAX_CALL_BYTES} bytes")]
    TooLong,
}

/// Returns the words of the first command, of which there is at least one, and the input that follows it.
#[inline]
pub(super) fn parse(input: &[u8]) -> Result<(Words<'_>, &[u8]), ParseError> {
    parse_short(input).map_or_else(|| parse_any(input), Ok)
}

/// Parses a complete command of at most 99 words with at most 99 bytes each, which is below [`MAX_CALL_BYTES`].
#[inline]
fn parse_short(input: &[u8]) -> Option<(Words<'_>, &[u8])> {
    let (count, mut rest) = short_length(input.strip_prefix(b"*")?)?;
    let mut words = Words::new();
    for _ in 0..count {
        let (length, text) = short_length(rest.strip_prefix(b"$")?)?;
        let (word, end) = text.split_at_checked(length)?;
        rest = end.strip_prefix(b"\r\n")?;
        words.push(word);
    }
    (count > 0).then_some((words, rest))
}

#[inline]
fn short_length(input: &[u8]) -> Option<(usize, &[u8])> {
    let digit = |byte: &u8| usize::from(byte - b'0');
    match input {
        [ones @ b'0'..=b'9', b'\r', b'\n', rest @ ..] => Some((digit(ones), rest)),
        [
            tens @ b'0'..=b'9',
            ones @ b'0'..=b'9',
            b'\r',
            b'\n',
            rest @ ..,
        ] => Some((10 * digit(tens) + digit(ones), rest)),
        _ => None,
    }
}

#[inline(never)]
fn parse_any(input: &[u8]) -> Result<(Words<'_>, &[u8]), ParseError> {
    let mut cursor = Cursor { input, position: 0 };
    let count = cursor.length(b'*')?;
    if count == 0 {
        return Err(ParseError::Malformed);
    } else if count > MAX_CALL_BYTES / MIN_WORD_BYTES {
        return Err(ParseError::TooLong);
    }
    let mut words = Words::with_capacity(count);
    for _ in 0..count {
        let length = cursor.length(b'$')?;
        words.push(cursor.take(length)?);
        cursor.expect(b'\r')?;
        cursor.expect(b'\n')?;
    }
    Ok((words, &input[cursor.position..]))
}

/// The position in a command above [`MAX_CALL_BYTES`], which is discarded as it arrives.
///
/// If its connection were closed instead, clients would repeat the whole pipeline, whose other calls have counted.
#[derive(Clone, Default, Deserialize, Serialize)]
pub(super) struct Oversized {
    /// The number of words that have not ended, once the command's first line is read.
    words_left: Option<usize>,
    /// The number of bytes before the end of the current word, once its length is read.
    bytes_left: Option<usize>,
    skipped_bytes: usize,
}

impl Oversized {
    /// Removes the command from the input. If it is incomplete, at most a part of one line stays there.
    pub(super) fn skip(&mut self, input: &mut &[u8]) -> Result<(), ParseError> {
        while self.words_left != Some(0) {
            let mut cursor = Cursor { input, position: 0 };
            match (self.words_left, self.bytes_left) {
                _ if input.is_empty() => return Err(ParseError::Incomplete),
                (None, _) => self.words_left = Some(cursor.length(b'*')?),
                (_, None) => self.bytes_left = Some(cursor.length(b'$')?),
                (Some(words), Some(0)) => {
                    cursor.expect(b'\r')?;
                    cursor.expect(b'\n')?;
                    self.words_left = Some(words - 1);
                    self.bytes_left = None;
                }
                (_, Some(bytes)) => {
                    cursor.position = bytes.min(input.len());
                    self.bytes_left = Some(bytes - cursor.position);
                }
            }
            self.skipped_bytes += cursor.position;
            *input = &input[cursor.position..];
            if self.skipped_bytes + self.bytes_left.unwrap_or(0) > MAX_SKIPPED_BYTES
                || self.words_left > Some(MAX_SKIPPED_BYTES / MIN_WORD_BYTES)
            {
                return Err(ParseError::TooLong);
            }
        }
        Ok(())
    }
}

struct Cursor<'a> {
    input: &'a [u8],
    position: usize,
}

impl<'a> Cursor<'a> {
    /// Reads a line such as `$5`.
    fn length(&mut self, marker: u8) -> Result<usize, ParseError> {
        self.expect(marker)?;
        let mut length = 0;
        for digits in 0..=MAX_DIGITS {
            match self.take(1)?[0] {
                digit @ b'0'..=b'9' => length = length * 10 + usize::from(digit - b'0'),
                b'\r' if digits > 0 => return self.expect(b'\n').map(|()| length),
                _ => return Err(ParseError::Malformed),
            }
        }
        Err(ParseError::TooLong)
    }

    fn expect(&mut self, byte: u8) -> Result<(), ParseError> {
        (self.take(1)? == [byte])
            .then_some(())
            .ok_or(ParseError::Malformed)
    }

    /// Reads some bytes. If they are too many, it fails before they have arrived.
    fn take(&mut self, length: usize) -> Result<&'a [u8], ParseError> {
        let start = self.position;
        self.position += length;
        if self.position > MAX_CALL_BYTES {
            return Err(ParseError::TooLong);
        }
        self.input
            .get(start..self.position)
            .ok_or(ParseError::Incomplete)
    }
}

#[cfg(test)]
mod tests {
    use fastrand::Rng;

    use super::*;

    const ALPHABET: &[u8] = b"*$\r\n-+:0129a \0\xff";

    fn encode(words: &[impl AsRef<[u8]>]) -> Vec<u8> {
        let mut bytes = format!("*{}\r\n", words.len()).into_bytes();
        for word in words.iter().map(AsRef::as_ref) {
            bytes.extend([format!("${}\r\n", word.len()).as_bytes(), word, b"\r\n"].concat());
        }
        bytes
    }

    fn text(random: &mut Rng, most: usize) -> Vec<u8> {
        (0..random.usize(..=most))
            .filter_map(|_| random.choice(ALPHABET).copied())
            .collect()
    }

    fn command(random: &mut Rng) -> Vec<Vec<u8>> {
        (0..random.usize(1..5)).map(|_| text(random, 12)).collect()
    }

    #[test]
    fn short_commands_are_parsed_as_any_other() {
        assert!(encode(&[[0; 99]; 99]).len() <= MAX_CALL_BYTES);
        for seed in 0..5_000 {
            let mut random = Rng::with_seed(seed);
            let mut input = encode(&command(&mut random));
            assert!(parse_short(&input).is_some(), "seed {seed}");
            let position = random.usize(..input.len());
            input[position] = *random.choice(ALPHABET).unwrap();
            assert_eq!(parse(&input), parse_any(&input), "seed {seed}");
        }
    }

    #[test]
    fn a_command_is_incomplete_at_every_byte_until_its_last() {
        for seed in 0..1_000 {
            let mut random = Rng::with_seed(seed);
            let words = command(&mut random);
            let length = encode(&words).len();
            let input = [encode(&words), text(&mut random, 4)].concat();
            for split in 0..=input.len() {
                let rest = input.get(length..split).ok_or(ParseError::Incomplete);
                let expected = rest.map(|rest| (words.iter().map(Vec::as_slice).collect(), rest));
                assert_eq!(parse(&input[..split]), expected, "seed {seed}");
            }
        }
    }

    #[test]
    fn damaged_input_is_a_command_only_if_it_encodes_one() {
        // Lengths may have leading zeros.
        let without_zeros =
            |bytes: &[u8]| Vec::from_iter(bytes.iter().copied().filter(|&byte| byte != b'0'));
        for seed in 0..30_000 {
            let mut random = Rng::with_seed(seed);
            let mut input = encode(&command(&mut random));
            for _ in 0..random.usize(1..4) {
                let start = random.usize(..input.len());
                let end = input.len().min(start + random.usize(..3));
                input.splice(start..end, text(&mut random, 6));
            }
            match parse(&input) {
                Ok((words, rest)) => {
                    let encoded = [&encode(&words), rest].concat();
                    assert_eq!(
                        without_zeros(&encoded),
                        without_zeros(&input),
                        "seed {seed}"
                    );
                }
                Err(error) => {
                    let mut padded = input.clone();
                    padded.resize(MAX_CALL_BYTES, b'a');
                    let longer = parse(&padded).unwrap_err();
                    assert_ne!(longer, ParseError::Incomplete, "seed {seed}");
                    assert!(
                        error == longer || error == ParseError::Incomplete,
                        "seed {seed}"
                    );
                }
            }
        }
    }

    #[test]
    fn skipping_ends_where_parsing_does_however_the_input_is_split() {
        for seed in 0..30_000 {
            let mut random = Rng::with_seed(seed);
            let mut input = [encode(&command(&mut random)), text(&mut random, 4)].concat();
            let damaged = random.usize(2..input.len());
            input.splice(damaged..damaged, text(&mut random, 2));
            let mut oversized = Oversized::default();
            let (mut start, mut end) = (0, 0);
            let mut result = Err(ParseError::Incomplete);
            while result == Err(ParseError::Incomplete) && end < input.len() {
                assert!(end - start <= MAX_DIGITS + 2, "seed {seed}");
                end = input.len().min(end + random.usize(1..20));
                let mut rest = &input[start..end];
                result = oversized.skip(&mut rest);
                start = end - rest.len();
            }
            let expected = parse(&input).map(|(_, rest)| rest);
            assert_eq!(result.map(|()| &input[start..]), expected, "seed {seed}");
        }
    }

    #[test]
    fn skipping_has_a_bound_too() {
        let skip = |mut input: &[u8]| Oversized::default().skip(&mut input);
        let largest = MAX_SKIPPED_BYTES - b"*1\r\n$16000000\r\n\r\n".len();
        assert_eq!(skip(&encode(&[vec![0; largest]])), Ok(()));
        for input in [
            &encode(&[vec![0; largest + 1]])[..],
            b"*1\r\n$17000000\r\n",
            b"*9000000\r\n",
            b"*99999999999999999999",
        ] {
            assert_eq!(skip(input), Err(ParseError::TooLong));
        }
    }

    #[test]
    fn the_bound_applies_to_the_whole_command_and_to_announced_lengths() {
        let largest = MAX_CALL_BYTES - b"*1\r\n$16000\r\n\r\n".len();
        assert!(parse(&encode(&[vec![0; largest]])).is_ok());
        let too_long = encode(&[vec![0; largest + 1]]);
        for input in [
            &too_long[..],
            b"*1\r\n$17000\r\n",
            b"*9000\r\n",
            b"*99999999999999999999",
        ] {
            assert_eq!(parse(input), Err(ParseError::TooLong));
        }
    }
}
