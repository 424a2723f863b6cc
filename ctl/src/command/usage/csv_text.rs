//! Names as fields of CSV. A name is changed only if a spreadsheet would run it or alter it, since billing systems
//! find their customers by it.

use weir_model::names::is_deceptive;

/// Maximum number of digits that a spreadsheet keeps of a number.
const MAX_EXACT_DIGITS: usize = 15;

/// The zero-width non-joiner and joiner, which are parts of words and of emoji.
const JOINERS: [char; 2] = ['\u{200c}', '\u{200d}'];

/// Returns a quoted field. An apostrophe keeps a spreadsheet from seeing a value or a formula, the latter also after a
/// semicolon, at which some spreadsheets divide lines.
pub(super) fn csv_text(name: &str) -> String {
    let has_flag = name.contains('🏴');
    let mut field = String::from('"');
    for (index, piece) in name.split_inclusive(';').enumerate() {
        if begins_like_formula(piece) || index == 0 && is_altered(name) {
            field.push('\'');
        }
        for letter in piece.chars() {
            match letter {
                '"' => field.push_str("\"\""),
                // These are the spaces of other scripts, and the letters in the flag of a region.
                '\u{a0}' | '\u{2000}'..='\u{200a}' | '\u{202f}' | '\u{3000}' => field.push(letter),
                '\u{e0020}'..='\u{e007f}' if has_flag => field.push(letter),
                _ if is_deceptive(letter) && !JOINERS.contains(&letter) => {
                    field.extend(letter.escape_debug())
                }
                _ => field.push(letter),
            }
        }
    }
    field + "\""
}

/// An apostrophe counts too, so that a guarded name differs from every other name.
fn begins_like_formula(text: &str) -> bool {
    let is_ignored =
        |letter: char| letter.is_whitespace() || letter == '"' || JOINERS.contains(&letter);
    text.trim_start_matches(is_ignored)
        .starts_with(['=', '+', '-', '@', '＝', '＋', '－', '＠', '\''])
}

/// Returns true for a value that a spreadsheet may write in another way, such as `007`, but not `42`.
fn is_altered(name: &str) -> bool {
    if name.bytes().all(|byte| byte.is_ascii_digit()) {
        return name.len() > MAX_EXACT_DIGITS || name.len() > 1 && name.starts_with('0');
    }
    let text = name.trim().to_lowercase();
    matches!(&*text, "true" | "false") || is_number(&text) || is_date(&text)
}

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.chars().all(char::is_numeric)
}

fn is_number(text: &str) -> bool {
    let bare = text.trim_matches(['$', '€', '£', '¥', '%', '(', ')', ' ', '-']);
    let (mantissa, exponent) = bare.split_once('e').unwrap_or((bare, "0"));
    let groups = Vec::from_iter(
        mantissa
            .trim_matches(['.', ','])
            .split(['.', ',', '\'', ' ', '\u{a0}', '\u{202f}']),
    );
    let mut thousands = groups.iter().skip(1).rev().skip(1);
    is_digits(exponent.trim_start_matches(['+', '-']))
        && groups.iter().all(|group| is_digits(group))
        && thousands.all(|group| group.chars().count() == 3)
}

/// Returns true for a date, a time of day, or both.
fn is_date(text: &str) -> bool {
    const MONTHS: &str =
        "january february march april may june july august september october november december";
    let runs = |is_member: fn(char) -> bool| {
        text.split(move |letter| !is_member(letter))
            .filter(|run| !run.is_empty())
    };
    let has_time = text.contains(':');
    let is_known = |word: &str| match word {
        "am" | "pm" => text.ends_with(word),
        "t" | "z" => has_time && !text.starts_with(word),
        _ => word.len() >= 3 && MONTHS.split(' ').any(|month| month.starts_with(word)),
    };
    let words = || runs(|letter| !letter.is_numeric() && !" -/.,:+".contains(letter));
    if !words().all(is_known) {
        return false;
    }
    let lengths = Vec::from_iter(runs(char::is_numeric).map(|run| run.chars().count()));
    let years = Vec::from_iter(lengths.iter().copied().filter(|&length| length > 2));
    match lengths.len() {
        0 => false,
        count if has_time => count >= 2 && lengths[0] <= 4,
        count => matches!(count + words().count(), 2 | 3) && matches!(years[..], [] | [4]),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_stay_text_in_a_spreadsheet() {
        for (name, field) in [
            ("Zoë, \"Z\"", r#""Zoë, ""Z""""#),
            ("a;=1", r#""a;'=1""#),
            ("a;\"=1", r#""a;'""=1""#),
            ("a\t=1\n=2", r#""a\t=1\n=2""#),
            ("a\u{202e}b", r#""a\u{202e}b""#),
        ] {
            assert_eq!(csv_text(name), field);
        }
        let guarded = "=1+1|@SUM(A1)| -1|+49|＝1|\u{200d}=1|'a|True|007| 42|1234567890123456|1.50|.5|1,000.5|12E3|1e-5|\
                       5%|$5|(5)|SEPT2|1-2|1/2/26|2026-12-26|26 Dec 2026|10:15|5pm|2026-12-26T10:15:20.123Z";
        for name in guarded.split('|') {
            assert_eq!(csv_text(name), format!("\"'{name}\""));
        }
    }

    #[test]
    fn other_names_are_unchanged() {
        let names = "|partners/=acme|7digital|3M|42|0|123456789012345|_a|#1|(a)|may|e5|10.0.0.1|1234-5678|1@example.net|\
                     a;007|00000000-0000-0000-0000-000000000001|علی\u{200c}رضا|👩\u{200d}💻|❤\u{fe0f}|山田\u{3000}太郎|\
                     🏴\u{e0067}\u{e0062}\u{e0073}\u{e0063}\u{e0074}\u{e007f}";
        for name in names.split('|') {
            assert_eq!(csv_text(name), format!("\"{name}\""));
        }
    }

    #[test]
    fn no_uuid_is_changed_and_no_cell_is_a_formula() {
        for seed in 0..5_000 {
            let mut random = fastrand::Rng::with_seed(seed);
            let mut text = |letters: &str, length| {
                String::from_iter(
                    (0..length).map(|_| char::from(random.choice(letters.bytes()).unwrap())),
                )
            };
            let digits = ["0123456789abcdef", "0123456789e", "01"][seed as usize % 3];
            let uuid = [8, 4, 4, 4, 12]
                .map(|length| text(digits, length))
                .join("-");
            assert_eq!(csv_text(&uuid), format!("\"{uuid}\""), "seed {seed}");
            let field = csv_text(&text("=+-@;\"' \t\r\n1e:.", 6));
            for cell in field.split([';', '\t', '\r', '\n']) {
                let start = cell.trim_start_matches(['"', ' ']);
                assert!(!start.starts_with(['=', '+', '-', '@']), "seed {seed}");
            }
        }
    }
}
