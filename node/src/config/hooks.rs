//! The interfaces, and the keys of `[xdp]` that say how Weir attaches to them.

use weir_language::{Diagnostic, Table, Value};
use weir_loader::{Chain, Interfaces};

use super::{Overrides, XdpMode, path::absolute_path, read::accepted};

/// Maximum number of named interfaces for one daemon.
const MAX_INTERFACES: usize = 16;
/// Maximum number of entries in `inside`.
const MAX_INSIDE: usize = 64;
/// Longest name of an interface: `IFNAMSIZ` without the terminating zero.
const INTERFACE_NAME_BYTES: usize = 15;

/// Reads `interfaces`. Only a member of a fleet may have none.
pub(super) fn interfaces(
    root: &mut Table<'_>,
    is_alone: bool,
    overrides: &Overrides,
) -> Option<Interfaces> {
    if !overrides.interfaces.is_empty() {
        let _replaced = root.optional("interfaces");
        return accepted(
            root,
            "--interface",
            interfaces_of_flags(&overrides.interfaces),
        );
    }
    let value = root.required("interfaces", "\"default-route\"")?;
    // Any other text is a list of one name.
    if value.is_string() && value.parsed(|text| Ok(text.trim() == Interfaces::DEFAULT_ROUTE))? {
        return Some(Interfaces::DefaultRoute);
    }
    let names = names(&value, MAX_INTERFACES, |text| match interface_name(text)? {
        name if name == Interfaces::DEFAULT_ROUTE => Err(not_among_names()),
        name => Ok(name),
    })?;
    if names.is_empty() && is_alone {
        value.error(
            Diagnostic::new("`interfaces` is empty, but a host alone needs at least one")
                .suggest("write it like [\"eth0\"]; `ip link` lists them"),
        );
    }
    Some(Interfaces::Named(names))
}

/// Returns the interfaces that flags name; without any, those of the default routes.
///
/// # Errors
///
/// If a name is not valid, or if there are too many.
pub fn interfaces_of_flags(flags: &[String]) -> Result<Interfaces, Diagnostic> {
    let mut names = Vec::new();
    for flag in flags {
        let name = interface_name(flag)?;
        if !names.contains(&name) {
            names.push(name);
        }
    }
    match names
        .iter()
        .filter(|name| *name != Interfaces::DEFAULT_ROUTE)
        .count()
    {
        0 => Ok(Interfaces::DefaultRoute),
        count if count < names.len() => Err(not_among_names()),
        count if count > MAX_INTERFACES => Err(Diagnostic::new(format!(
            "found {count} interfaces, expected at most {MAX_INTERFACES}"
        ))),
        _ => Ok(Interfaces::Named(names)),
    }
}

fn not_among_names() -> Diagnostic {
    Diagnostic::new("\"default-route\" cannot be in a list of interfaces")
        .suggest("use it alone, as in `interfaces = \"default-route\"`, or name each interface")
}

/// Reads `mode`.
pub(super) fn mode(xdp: &mut Table<'_>, overrides: &Overrides) -> Option<XdpMode> {
    const MODES: [(&str, XdpMode); 4] = [
        ("auto", XdpMode::Auto),
        ("native", XdpMode::Native),
        ("tc", XdpMode::Tc),
        ("generic", XdpMode::Generic),
    ];
    let in_file = xdp
        .optional("mode")
        .map_or(Some(XdpMode::Auto), |value| value.one_of(&MODES));
    overrides.xdp_mode.or(in_file)
}

/// Reads `chain` and `chain_frags`.
pub(super) fn chain(xdp: &mut Table<'_>, mode: Option<XdpMode>) -> Option<Option<Chain>> {
    let path = xdp.optional("chain");
    let frags = xdp.optional("chain_frags");
    let has_frags = frags.as_ref().map_or(Some(false), Value::boolean);
    let Some(path) = path else {
        if let Some(frags) = frags.filter(|_| has_frags == Some(true)) {
            frags.error(
                Diagnostic::new("`chain_frags` has no meaning without `chain`")
                    .suggest("remove it, or add `chain`"),
            );
        }
        return Some(None);
    };
    if mode == Some(XdpMode::Tc) {
        path.error(
            Diagnostic::new(
                "`chain` needs XDP, but the mode is tc, which runs after all XDP programs",
            )
            .suggest("remove one of the two"),
        );
    }
    Some(Some(Chain {
        path: absolute_path(path)?,
        has_frags: has_frags?,
    }))
}

/// Reads `inside`.
pub(super) fn inside(xdp: &mut Table<'_>) -> Option<Vec<String>> {
    let pattern = |text: &str| match interface_name(text)? {
        name if name.strip_suffix('*').unwrap_or(&name).contains(['*', '?'])
            || name.ends_with('+') =>
        {
            Err(Diagnostic::new(format!(
                "\"{name}\" has a wildcard other than one `*` at its end"
            ))
            .suggest("write it like \"cali*\""))
        }
        name => Ok(name),
    };
    xdp.optional("inside")
        .map_or(Some(Vec::new()), |value| names(&value, MAX_INSIDE, pattern))
}

/// Reads a list of different names.
fn names(
    value: &Value<'_>,
    most: usize,
    name: impl Fn(&str) -> Result<String, Diagnostic>,
) -> Option<Vec<String>> {
    let elements = value.list(most)?;
    let mut names: Vec<String> = Vec::with_capacity(elements.len());
    for element in &elements {
        let Some(name) = element.parsed(&name) else {
            continue;
        };
        if names.contains(&name) {
            element
                .error(Diagnostic::new(format!("\"{name}\" is listed twice")).suggest("remove it"));
        }
        names.push(name);
    }
    (names.len() == elements.len()).then_some(names)
}

fn interface_name(text: &str) -> Result<String, Diagnostic> {
    let text = text.trim();
    let allowed = |letter: char| !letter.is_whitespace() && !"/:".contains(letter);
    let good = (1..=INTERFACE_NAME_BYTES).contains(&text.len())
        && text.chars().all(allowed)
        && !matches!(text, "." | "..");
    if good {
        return Ok(text.to_owned());
    }
    Err(Diagnostic::new(format!(
        "\"{}\" is not an interface name: 1 to {INTERFACE_NAME_BYTES} bytes without space, / and :",
        text.escape_debug()
    ))
    .suggest("`ip link` lists them"))
}
