//! Numbers as written by people, templates and other tools: `1_000`, `1e+06`, `10 000`, `1,234.5`.

use std::fmt;

use crate::problem::Diagnostic;

/// Maximum number of decimals: more than any rate needs, and few enough to avoid overflows.
const MAX_DECIMALS: i32 = 9;

/// A decimal number, `digits / divisor`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Decimal {
    pub(super) digits: u64,
    /// A power of ten, at most 10^[`MAX_DECIMALS`].
    pub(super) divisor: u64,
}

/// The reason why a product is not a whole number of 64 bits.
pub(super) enum Fault {
    Overflow,
    Partial,
}

/// The number at the beginning of a text.
pub(super) struct Number<'t> {
    pub(super) value: Decimal,
    /// The number as written.
    pub(super) written: &'t str,
    /// The text after it, without surrounding blanks.
    pub(super) rest: &'t str,
    /// True if it has its plain spelling.
    pub(super) is_plain: bool,
}

impl Decimal {
    pub(super) fn times(self, factor: u64) -> Result<u64, Fault> {
        let product = u128::from(self.digits) * u128::from(factor);
        let divisor = u128::from(self.divisor);
        if !product.is_multiple_of(divisor) {
            return Err(Fault::Partial);
        }
        u64::try_from(product / divisor).map_err(|_| Fault::Overflow)
    }

    /// Returns `digits` times 10^`exponent`.
    fn scaled(digits: &str, mut exponent: i32) -> Option<Self> {
        let mut digits: u128 = digits.parse().ok()?;
        while exponent < 0 && digits.is_multiple_of(10) {
            (digits, exponent) = (digits / 10, exponent + 1);
        }
        let power = 10_u64.checked_pow(exponent.unsigned_abs())?;
        let (digits, divisor) = match exponent {
            0.. => (digits.checked_mul(power.into())?, 1),
            _ => (digits, power),
        };
        let digits = u64::try_from(digits).ok()?;
        (exponent >= -MAX_DECIMALS).then_some(Self { digits, divisor })
    }
}

impl fmt::Display for Decimal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.digits / self.divisor)?;
        let places = self.divisor.ilog10() as usize;
        match self.digits % self.divisor {
            0 => Ok(()),
            part => f.write_str(format!(".{part:0places$}").trim_end_matches('0')),
        }
    }
}

impl<'t> Number<'t> {
    /// Parses the number at the beginning of a text.
    ///
    /// # Errors
    ///
    /// Returns an error for an ambiguous number, and `None` if there is no number.
    pub(super) fn at_start_of(text: &'t str) -> Result<Self, Option<Diagnostic>> {
        let text = text.trim();
        let (mantissa, rest) = text.split_at(mantissa_length(text));
        let (exponent, rest) = exponent(rest);
        let written = &text[..text.len() - rest.len()];
        let (digits, decimals, has_usual_marks) = match plain(mantissa) {
            Some((digits, decimals)) => (digits, decimals, true),
            None => {
                let (digits, decimals) = grouped(mantissa)?;
                (digits, decimals, false)
            }
        };
        let decimals = i32::try_from(decimals).map_err(|_| None)?;
        let is_plain = has_usual_marks
            && exponent.is_none()
            && decimals <= MAX_DECIMALS
            && digits.parse::<u64>().is_ok();
        let exponent = exponent.unwrap_or(0) - decimals;
        Ok(Self {
            value: Decimal::scaled(&digits, exponent).ok_or(None)?,
            written,
            rest: rest.trim(),
            is_plain,
        })
    }

    /// Returns the number without the point, if `10.000` may mean ten thousand.
    pub(super) fn with_point_for_thousands(&self) -> Option<String> {
        let (whole, decimals) = self.written.split_once('.')?;
        let is_group = (1..=3).contains(&whole.len()) && whole != "0" && decimals.len() == 3;
        (self.is_plain && is_group).then(|| format!("{whole}{decimals}"))
    }

    /// Returns true if the last decimal is a superfluous zero, which suggests that no decimals were
    /// meant.
    pub(super) fn ends_in_needless_zero(&self) -> bool {
        self.written.contains('.') && self.written.ends_with('0')
    }
}

fn starts_with_digit(text: &str) -> bool {
    text.starts_with(|letter: char| letter.is_ascii_digit())
}

/// Returns the length of the mantissa: digits, points, underscores, and other marks between digits.
fn mantissa_length(text: &str) -> usize {
    let belongs = |at: usize, letter: char| match letter {
        '0'..='9' | '.' | '_' => true,
        ',' | '\'' | '’' => starts_with_digit(&text[at + letter.len_utf8()..]),
        blank => blank.is_whitespace() && starts_with_digit(&text[at + letter.len_utf8()..]),
    };
    let mut letters = text.char_indices();
    let end = letters.find(|(at, letter)| !belongs(*at, *letter));
    end.map_or(text.len(), |(at, _)| at)
}

/// Parses the exponent after the mantissa, as in `1.5e+06`, and returns the rest of the text.
fn exponent(text: &str) -> (Option<i32>, &str) {
    let read = || {
        let signed = text.strip_prefix(['e', 'E'])?;
        let digits = signed.strip_prefix(['+', '-']).unwrap_or(signed);
        let end = digits.find(|letter: char| !letter.is_ascii_digit());
        let length = signed.len() - digits.len() + end.unwrap_or(digits.len());
        let (exponent, rest) = signed.split_at(length);
        // A longer exponent is never part of a valid amount.
        let exponent = exponent.parse::<i16>().ok()?;
        Some((Some(i32::from(exponent)), rest))
    };
    read().unwrap_or((None, text))
}

/// Returns the digits and the number of decimals of a plain number such as `1_000.5`.
fn plain(mantissa: &str) -> Option<(String, usize)> {
    let (whole, decimals) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let is_digit = |letter: char| letter.is_ascii_digit();
    let is_plain = starts_with_digit(whole)
        && !whole.ends_with('_')
        && whole
            .chars()
            .all(|letter| is_digit(letter) || letter == '_')
        && decimals.chars().all(is_digit)
        && mantissa.contains('.') != decimals.is_empty();
    is_plain.then(|| (whole.replace('_', "") + decimals, decimals.len()))
}

/// Returns the same for a number with marks between thousands, unless it is ambiguous.
fn grouped(mantissa: &str) -> Result<(String, usize), Option<Diagnostic>> {
    let marks = || mantissa.chars().filter(|letter| !letter.is_ascii_digit());
    let last = marks().next_back().ok_or(None)?;
    if last == ',' && marks().count() == 1 {
        return Err(Some(one_comma(mantissa)));
    }
    // The last mark separates the decimals if it differs from the marks before it.
    let is_point = matches!(last, '.' | ',') && marks().filter(|mark| *mark == last).count() == 1;
    let (whole, decimals) = match mantissa.rsplit_once(last) {
        Some(parts) if is_point => parts,
        _ => (mantissa, ""),
    };
    let mark = whole.chars().find(|letter| !letter.is_ascii_digit());
    let mut groups = whole.split(mark.ok_or(None)?);
    let is_number = |group: &str| group.bytes().all(|byte| byte.is_ascii_digit());
    let first = groups.next().unwrap_or_default();
    let is_grouped = (1..=3).contains(&first.len())
        && is_number(first)
        && groups.all(|group| group.len() == 3 && is_number(group));
    let digits = || mantissa.chars().filter(char::is_ascii_digit).collect();
    is_grouped.then(|| (digits(), decimals.len())).ok_or(None)
}

/// Returns the error for an ambiguous comma, as in `10,000` and `1,5`.
fn one_comma(mantissa: &str) -> Diagnostic {
    let decimal = mantissa.replace(',', ".");
    let diagnostic = Diagnostic::new(format!(
        "\"{mantissa}\" has a comma, which may separate thousands or decimals"
    ));
    let is_group = mantissa
        .split_once(',')
        .is_some_and(|(_, decimals)| decimals.len() == 3);
    diagnostic.suggest(if is_group {
        let short = decimal.trim_end_matches('0').trim_end_matches('.');
        format!("write {} or {short}", mantissa.replace(',', ""))
    } else {
        format!("write {decimal}")
    })
}

/// Parses a whole number: `1048576`, `1_048_576` or `1.048576e+06`.
///
/// # Errors
///
/// Returns an error that contains the text.
pub fn whole(text: &str) -> Result<u64, Diagnostic> {
    let complain = || {
        Diagnostic::new(format!("\"{}\" is not a whole number", text.escape_debug()))
            .suggest("write digits alone, like 65536")
    };
    let number = Number::at_start_of(text);
    let number = number.map_err(|ambiguity| ambiguity.unwrap_or_else(complain))?;
    let is_whole = number.rest.is_empty() && number.value.divisor == 1;
    is_whole.then_some(number.value.digits).ok_or_else(complain)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Option<(String, String)> {
        let number = Number::at_start_of(text).ok()?;
        Some((number.value.to_string(), number.rest.to_string()))
    }

    #[test]
    fn common_spellings_of_numbers_are_accepted() {
        for (text, value, rest) in [
            ("7", "7", ""),
            ("1_048_576 packets", "1048576", "packets"),
            ("1.50Mbit", "1.5", "Mbit"),
            ("1e+06 packets", "1000000", "packets"),
            ("1.048576E6", "1048576", ""),
            ("25e-1 s", "2.5", "s"),
            ("5 each", "5", "each"),
            ("5each", "5", "each"),
            ("10 000 packets", "10000", "packets"),
            ("10\u{202f}000\u{a0}packets", "10000", "packets"),
            ("1'000'000", "1000000", ""),
            ("1,000,000", "1000000", ""),
            ("1.000.000", "1000000", ""),
            ("1,234.5 Mbit", "1234.5", "Mbit"),
            ("1.234,5", "1234.5", ""),
            ("1 234,25", "1234.25", ""),
            ("0.000000001", "0.000000001", ""),
        ] {
            assert_eq!(read(text), Some((value.into(), rest.into())), "{text}");
        }
    }

    #[test]
    fn invalid_and_ambiguous_numbers_are_rejected() {
        for text in [
            "",
            "packets",
            "-5",
            "1_",
            "1.",
            "1.2.3",
            "10 00",
            "1 0000",
            "12,34,56",
            "1e99",
            "0.0000000001",
            "99999999999999999999",
        ] {
            assert!(matches!(Number::at_start_of(text), Err(None)), "{text}");
        }
        for (text, advice) in [
            ("10,000 packets", "write 10000 or 10"),
            ("1,250", "write 1250 or 1.25"),
            ("1,5 Mbit", "write 1.5"),
        ] {
            let Err(Some(diagnostic)) = Number::at_start_of(text) else {
                panic!("{text}");
            };
            assert_eq!(diagnostic.suggestion.as_deref(), Some(advice));
        }
    }

    #[test]
    fn whole_numbers_may_have_an_exponent() {
        assert_eq!(whole("1.048576e+06"), Ok(1 << 20));
        assert_eq!(whole(" 65536 "), Ok(65_536));
        for text in ["", "1.5", "12 slots", "1e-1", "-1"] {
            assert!(whole(text).is_err(), "{text}");
        }
    }
}
