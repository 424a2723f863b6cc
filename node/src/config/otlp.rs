//! `[otlp]`: the receiver of traces of take-overs and policy changes.

use weir_language::{Diagnostic, Table, host::host_and_port};

/// `[otlp]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OtlpSettings {
    /// The collector's address, `http://host:port`: OTLP over gRPC, in plain text.
    pub endpoint: String,
}

/// True if this build can send traces.
const IS_BUILT: bool = cfg!(feature = "otlp");

/// Reads `[otlp]`; `Some(None)` if no traces are sent.
pub(super) fn read(root: &mut Table<'_>) -> Option<Option<OtlpSettings>> {
    let Some(value) = root.optional("otlp") else {
        return Some(None);
    };
    if !IS_BUILT {
        value.key_error(
            Diagnostic::new(
                "[otlp] needs the feature `otlp`, and this daemon was built without it",
            )
            .suggest("remove it, or build with `--features otlp`"),
        );
    }
    let mut table = value.table()?;
    let endpoint = table.required("endpoint", "\"http://127.0.0.1:4317\"");
    let endpoint = endpoint.and_then(|value| value.parsed(collector));
    table.finish();
    let endpoint = endpoint?;
    IS_BUILT.then_some(Some(OtlpSettings { endpoint }))
}

/// Reads a collector's address. For TLS, run a local collector that forwards the traces.
fn collector(text: &str) -> Result<String, Diagnostic> {
    let example = "write it like \"http://127.0.0.1:4317\"";
    let wrong = |what: &str| {
        let found = text.escape_debug();
        Diagnostic::new(format!("\"{found}\" {what}")).suggest(example)
    };
    let Some(address) = text.strip_prefix("http://") else {
        return Err(wrong(
            "is not the http:// address of a collector that speaks OTLP over gRPC",
        ));
    };
    let address = host_and_port(address.trim_end_matches('/'))
        .map_err(|_| wrong("has no host and port after http://"))?;
    Ok(format!("http://{address}"))
}
