//! Certificates of the authority that follows from a fleet's secret.

use aws_lc_rs::signature::Ed25519KeyPair;
use rcgen::{CertificateParams, CertifiedIssuer, KeyPair, PKCS_ED25519, date_time_ymd};

use crate::{
    FleetSecret,
    fleet_secret::Line,
    issue::{IssueError, Subject, params_of_authority, params_of_holder},
};

/// A certificate with its key, and the authorities that its holder trusts, as DER. It does not reveal the secret, and
/// cannot sign another certificate.
#[derive(Clone, PartialEq, Eq)]
pub struct DerivedCertificate {
    /// The authority of each line of the secret.
    pub authorities: Vec<Vec<u8>>,
    /// The holder's certificate, followed by intermediate ones.
    pub chain: Vec<Vec<u8>>,
    /// Its key, in PKCS #8.
    pub key: Vec<u8>,
}

impl FleetSecret {
    /// Issues a certificate with a new key. It is valid at any time. `name` is for display.
    ///
    /// # Errors
    ///
    /// If the system has no random numbers.
    pub fn issue(&self, subject: Subject, name: &str) -> Result<DerivedCertificate, IssueError> {
        let key = KeyPair::generate_for(&PKCS_ED25519)?;
        let issuer = authority(&self.first)?;
        let certificate = timeless(params_of_holder(subject, name)?).signed_by(&key, &issuer)?;
        let authorities = self.lines().map(|line| Ok(authority(line)?.der().to_vec()));
        Ok(DerivedCertificate {
            authorities: authorities.collect::<Result<_, IssueError>>()?,
            chain: vec![certificate.der().to_vec()],
            key: key.serialize_der(),
        })
    }

    /// Like [`Self::issue`], for a host that also has to reach those with only the secret `other`. It trusts both
    /// secrets, and the authority of `other` vouches for this one.
    ///
    /// # Errors
    ///
    /// If the system has no random numbers.
    pub fn issue_beside(
        &self,
        other: &Self,
        subject: Subject,
        name: &str,
    ) -> Result<DerivedCertificate, IssueError> {
        let mut issued = self.issue(subject, name)?;
        let voucher = authority(&other.first)?;
        let (params, key) = parts_of_authority(&self.first)?;
        let vouched = params.signed_by(&key, &voucher)?;
        issued.chain.push(vouched.der().to_vec());
        issued.authorities.push(voucher.der().to_vec());
        Ok(issued)
    }
}

/// Returns the same authority on every host.
fn authority(line: &Line) -> Result<CertifiedIssuer<'static, KeyPair>, IssueError> {
    let (params, key) = parts_of_authority(line)?;
    Ok(CertifiedIssuer::self_signed(params, key)?)
}

fn parts_of_authority(line: &Line) -> Result<(CertificateParams, KeyPair), IssueError> {
    let key = Ed25519KeyPair::from_seed_unchecked(&line.authority_seed())
        .ok()
        .and_then(|key| key.to_pkcs8v1().ok())
        .ok_or(rcgen::Error::CouldNotParseKeyPair)?;
    let name = format!("Weir secret {}", line.fingerprint());
    let params = timeless(params_of_authority(&name));
    Ok((params, KeyPair::try_from(key.as_ref())?))
}

/// Makes a certificate valid at any reading of a wall clock. RFC 5280 reserves the year 9999 for that.
fn timeless(mut params: CertificateParams) -> CertificateParams {
    params.not_before = date_time_ymd(1970, 1, 1);
    params.not_after = date_time_ymd(9999, 12, 31);
    params
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use rustls::pki_types::UnixTime;

    use crate::{Credentials, Role};

    use super::*;

    #[test]
    fn no_wall_clock_invalidates_a_certificate() {
        let node = Subject::Node(weir_model::NodeId::from_u128(1));
        let credentials = Credentials::derive(&FleetSecret::of_text("a"), node, "edge-1").unwrap();
        // The kernel's clock ends in the year 2262.
        for seconds in [0, 1_800_000_000, u64::MAX / 1_000_000_000] {
            let now = UnixTime::since_unix_epoch(Duration::from_secs(seconds));
            assert_eq!(credentials.check_own_at(now), Ok(()));
        }
    }

    #[test]
    fn hosts_derive_the_same_authority_but_no_common_key() {
        let operator = Subject::Operator(Role::Operate);
        let [one, same, other] =
            ["a", "a", "b"].map(|text| FleetSecret::of_text(text).issue(operator, "ada").unwrap());
        assert_eq!(one.authorities, same.authorities);
        assert_ne!(one.authorities, other.authorities);
        assert_ne!(one.key, same.key);
    }
}
