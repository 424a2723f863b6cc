//! Reports persistent offenders to the node, which drops their packets.

use std::{
    convert::Infallible,
    path::{Path, PathBuf},
    time::Duration,
};

use tracing::warn;
use weir_admission::Offender;
use weir_model::{ban::client_prefix, prefix::Prefix};
use weir_node_client::connect;
use weir_proto::gate::v1::{self, offenders_client::OffendersClient};
use weir_proxy::Gateway;

/// The pause between two reports.
const REPORT_PERIOD: Duration = Duration::from_millis(250);
/// Time limit for a report. Offenders of a lost one are found again if they continue.
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);

/// Reports the gateway's offenders, except those that would take a trusted proxy with them.
pub async fn report(socket: PathBuf, trusted_proxies: Vec<Prefix>, gateway: Gateway) -> Infallible {
    loop {
        tokio::time::sleep(REPORT_PERIOD).await;
        let mut offenders = gateway.admission().offenders();
        offenders.retain(|offender| !overlaps(offender, &trusted_proxies));
        if offenders.is_empty() {
            continue;
        }
        let sent = tokio::time::timeout(REPORT_TIMEOUT, send(&socket, offenders)).await;
        if !matches!(sent, Ok(Ok(()))) {
            warn!(
                "the node did not take the offenders of `drop_for`; their requests are still refused"
            );
        }
    }
}

/// Returns true if an offender, which is a /64 in IPv6, has an address in common with one of the prefixes.
fn overlaps(offender: &Offender, prefixes: &[Prefix]) -> bool {
    let own = client_prefix(offender.address);
    prefixes.iter().any(|prefix| prefix.overlaps(own))
}

async fn send(socket: &Path, offenders: Vec<Offender>) -> Result<(), tonic::Status> {
    let reported = offenders.iter().map(|offender| v1::ReportedOffender {
        address: offender.address.to_string(),
        limit: offender.limit.to_string(),
    });
    let report = v1::OffenderReport {
        offenders: reported.collect(),
    };
    OffendersClient::new(connect(socket).await?)
        .report(report)
        .await
        .map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trusted_proxies_and_their_neighbours_in_a_64_are_not_reported() {
        let trusted = ["192.0.2.0/24", "2001:db8::7/128"].map(|text| text.parse().unwrap());
        for (address, expected) in [
            ("192.0.2.7", true),
            ("2001:db8::", true),
            ("192.0.3.7", false),
            ("2001:db8:0:1::", false),
        ] {
            let offender = Offender {
                address: address.parse().unwrap(),
                limit: "address".into(),
                drop_for: REPORT_TIMEOUT,
            };
            assert_eq!(overlaps(&offender, &trusted), expected, "{address}");
        }
    }
}
