//! Paths in the one form that both the routes and the services get.

use alloc::{borrow::Cow, string::String, vec::Vec};

use thiserror::Error;

/// A stand-in for a segment that only a variable can match. No route has a backslash.
pub(super) const NAMELESS: &str = "\\";

/// The escapes that some servers read as the end of a segment. For the backslash these are servers on Windows.
pub(super) const SLASH: [&str; 2] = ["%2F", "%2f"];
pub(super) const BACKSLASH: [&str; 2] = ["%5C", "%5c"];

/// The reason why servers could disagree about the meaning of a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum PathError {
    /// The path is empty, or `*`.
    #[error("the path does not begin with a slash")]
    Relative,
    /// Some servers read these characters as the end of a segment, or of the path.
    #[error("the path contains a backslash, %2F, %5C or %00")]
    HiddenSeparator,
    /// An escape is incomplete.
    #[error("the path contains a % without two hexadecimal digits")]
    Escape,
    /// The path has more `..` than segments before them.
    #[error("the path leads above the root")]
    AboveRoot,
    /// Java servers read `..;` as `..`, and others as a name.
    #[error("the path contains \".;\" or \"..;\"")]
    DotsWithParameters,
    /// Java servers skip such a segment, and others count it.
    #[error("a segment before the last begins with \";\"")]
    OnlyParameters,
    /// Parsers of URLs read the next segment as a host.
    #[error("the service would get a path that begins with two slashes")]
    LeadingSlashes,
    /// Servers disagree about the segment that `..` removes.
    #[error("the path has \".\" or \"..\" beside %2F, %5C or //")]
    DotsWithSlashes,
    /// One reading of the path would avoid the route of another.
    #[error("the route depends on how a server reads %2F, %5C or // in the path")]
    SlashesChangeRoute,
    /// Servers disagree about the position of a segment that matters to the route.
    #[error(
        "the path has %2F or %5C in a prefix that is stripped, or before a segment that a limit or a header reads"
    )]
    SlashesMoveSegments,
}

/// Resolves `.` and `..`, merges slashes, and decodes letters, digits and `-._~`. Other escapes stay
/// as they are, and so does a final slash.
///
/// # Errors
///
/// [`PathError`], if the path is ambiguous.
pub fn normalize_path(path: &str) -> Result<Cow<'_, str>, PathError> {
    let relative = path.strip_prefix('/').ok_or(PathError::Relative)?;
    let is_plain = |pair| !matches!(pair, (_, b'%' | b'\\') | (b'/', b'/' | b'.' | b';'));
    if path.bytes().zip(relative.bytes()).all(is_plain) {
        return Ok(Cow::Borrowed(path));
    }
    if has_encoded_slash(relative) {
        return Err(PathError::HiddenSeparator);
    }
    let decoded = decode_unreserved(relative)?;
    let mut normal = String::with_capacity(path.len());
    let mut has_final_slash = false;
    for segment in decoded.split('/') {
        has_final_slash = matches!(segment, "" | "." | "..");
        if segment == ".." {
            normal.truncate(normal.rfind('/').ok_or(PathError::AboveRoot)?);
        } else if !has_final_slash {
            let name = name_of(segment);
            if matches!(name.split(|&byte| byte == b';').next(), Some(b"." | b"..")) {
                return Err(PathError::DotsWithParameters);
            }
            normal.extend(["/", segment]);
        }
    }
    if has_final_slash {
        normal.push('/');
    }
    if normal
        .rsplit('/')
        .skip(1)
        .any(|segment| segment.starts_with(';'))
    {
        return Err(PathError::OnlyParameters);
    }
    Ok(Cow::Owned(normal))
}

/// Returns true if a service that gets this target unchanged may take it for another resource than
/// its normal path: it has `.` or `..` as a segment, a fragment, or begins like `//host`.
#[must_use]
pub fn is_misleading(target: &str) -> bool {
    let path = target.split('?').next().unwrap_or_default();
    has_dot_segment(path) || target.contains('#') || path.starts_with("//")
}

pub(super) fn check_start(path: &str) -> Result<(), PathError> {
    match path.as_bytes() {
        [b'/', b'/', ..]
        | [b'/', b'%', b'2', b'F' | b'f', ..]
        | [b'/', b'%', b'5', b'C' | b'c', ..] => Err(PathError::LeadingSlashes),
        _ => Ok(()),
    }
}

/// Returns the segments as the most tolerant server reads them, so that no spelling of a path
/// escapes its route.
pub(super) fn names(path: &str) -> impl Iterator<Item = Cow<'_, [u8]>> {
    let segments = path.as_bytes().split(|&byte| byte == b'/');
    segments
        .filter(|segment| !matches!(segment, [] | [b';', ..]))
        .map(name_of)
}

/// Returns a segment without escapes and `;parameters`.
pub(super) fn name_of(segment: &(impl AsRef<[u8]> + ?Sized)) -> Cow<'_, [u8]> {
    let mut rest = segment.as_ref();
    if !rest.iter().any(|byte| matches!(byte, b'%' | b';')) {
        return Cow::Borrowed(rest);
    }
    let mut name = Vec::with_capacity(rest.len());
    while let Some(&first) = rest.first() {
        let (byte, length) = unescape(rest).map_or((first, 1), |byte| (byte, 3));
        if first == b';' {
            break;
        }
        name.push(byte);
        rest = &rest[length..];
    }
    Cow::Owned(name)
}

/// Returns the path for a server whose variables match an empty segment too.
pub(super) fn fill_empty_segments(path: &str) -> String {
    let segments = path.split_terminator('/').skip(1);
    segments
        .flat_map(|segment| {
            [
                "/",
                if segment.is_empty() {
                    NAMELESS
                } else {
                    segment
                },
            ]
        })
        .collect()
}

/// Returns a segment in the one form that all its spellings in upper and lower case have.
pub(super) fn fold_case(name: &[u8]) -> Cow<'_, [u8]> {
    if name
        .iter()
        .all(|byte| byte.is_ascii() && !byte.is_ascii_uppercase())
    {
        return Cow::Borrowed(name);
    }
    // Java and .NET also compare in upper case, where `ı` equals `i` and `ſ` equals `s`.
    let upper = String::from_utf8_lossy(name).to_uppercase();
    let lower = upper
        .chars()
        .filter_map(|letter| letter.to_lowercase().next());
    Cow::Owned(lower.collect::<String>().into_bytes())
}

/// Returns true if the path has an encoded slash or backslash.
pub(super) fn has_encoded_slash(path: &str) -> bool {
    let mut escapes = [SLASH, BACKSLASH].into_iter().flatten();
    path.contains('%') && escapes.any(|escape| path.contains(escape))
}

/// Returns the path with `/` for both spellings of one escape.
pub(super) fn decode_separator(path: &str, [upper, lower]: [&str; 2]) -> String {
    path.replace(upper, "/").replace(lower, "/")
}

pub(super) fn decode_slashes(path: &str) -> Cow<'_, str> {
    if has_encoded_slash(path) {
        Cow::Owned(decode_separator(&decode_separator(path, SLASH), BACKSLASH))
    } else {
        Cow::Borrowed(path)
    }
}

pub(super) fn is_unreserved(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"-._~".contains(&byte)
}

pub(super) fn has_dot_segment(path: &str) -> bool {
    names(path).any(|name| matches!(&*name, b"." | b".."))
}

pub(super) fn decode_unreserved(mut rest: &str) -> Result<String, PathError> {
    if rest.contains('\\') {
        return Err(PathError::HiddenSeparator);
    }
    let mut decoded = String::with_capacity(rest.len());
    while let Some(start) = rest.find('%') {
        let byte = unescape(&rest.as_bytes()[start..]).ok_or(PathError::Escape)?;
        if byte == 0 {
            return Err(PathError::HiddenSeparator);
        } else if is_unreserved(byte) {
            decoded.push_str(&rest[..start]);
            decoded.push(byte.into());
        } else {
            decoded.push_str(&rest[..start + 3]);
        }
        rest = &rest[start + 3..];
    }
    Ok(decoded + rest)
}

/// Returns the byte of the escape with which `text` begins.
pub(super) fn unescape(text: &[u8]) -> Option<u8> {
    let [b'%', high, low, ..] = *text else {
        return None;
    };
    let digit = |byte| char::from(byte).to_digit(16);
    u8::try_from(digit(high)? * 16 + digit(low)?).ok()
}
