//! Files with certificates and keys.

use weir_language::{Diagnostic, Value};
use weir_tls::{NamedServerFiles, TlsFiles};

use super::path::absolute_path;

/// Reads `[grpc] tls`: both sides show certificates.
pub(super) fn mutual(value: Value<'_>) -> Option<TlsFiles> {
    let mut table = value.table()?;
    let mut file = |key, example| table.required(key, example).and_then(absolute_path);
    let ca = file("ca_file", "\"/etc/weir/ca.pem\"");
    let certificate = file("certificate_file", "\"/etc/weir/node.pem\"");
    let key = file("key_file", "\"/etc/weir/node.key\"");
    table.finish();
    Some(TlsFiles {
        ca: Some(ca?),
        certificate: certificate?,
        key: key?,
    })
}

/// Reads `[zookeeper] tls`.
pub(super) fn zookeeper(value: Value<'_>) -> Option<NamedServerFiles> {
    let mut table = value.table()?;
    let ca_file = table
        .required("ca_file", "\"/etc/weir/zookeeper-ca.pem\"")
        .and_then(absolute_path);
    let certificate = table.optional("certificate_file");
    let key = table.optional("key_file");
    let identity = match (certificate, key) {
        (Some(certificate), Some(key)) => {
            let certificate = absolute_path(certificate);
            certificate.zip(absolute_path(key)).map(Some)
        }
        (None, None) => Some(None),
        (Some(alone), None) | (None, Some(alone)) => {
            alone.key_error(
                Diagnostic::new("`certificate_file` and `key_file` go together")
                    .suggest("set both or neither"),
            );
            None
        }
    };
    table.finish();
    Some(NamedServerFiles {
        ca: ca_file?,
        identity: identity?,
    })
}
