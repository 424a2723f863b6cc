//! The keys of `[[auth]]`, and the rules of API keys.

use proptest::{prelude::*, test_runner::RngSeed};
use weir_language::{
    Outcome,
    requests::{Scope, check},
};
use weir_model::requests::{ApiKey, Credential, Jwt, Requests, changes};

const ISSUER: &str = "jwt.issuer = 'https://id.example.net'";
const AUDIENCE: &str = "jwt.audience = 'api'";

/// Checks a file with one entry. Unless that has `api_keys`, it gets the required keys that `lines` lack.
fn read(version: u32, lines: &str) -> Outcome<Requests> {
    let is_missing = |line: &&str| {
        !lines.contains("api_keys") && !lines.contains(line.split('=').next().unwrap())
    };
    let required: Vec<_> = [ISSUER, AUDIENCE].into_iter().filter(is_missing).collect();
    let text = format!(
        "version = {version}\n[[auth]]\nname = 'users'\n{}\n{lines}\n",
        required.join("\n")
    );
    check(&text, Scope::Fleet)
}

#[test]
fn each_key_appears_in_the_differences() {
    for line in [
        "jwt.issuer = ['https://id.example.net', 'id.example.net']",
        "jwt.tenants = 'any'\njwt.issuer = 'https://id.example.net/{tenantid}'",
        "jwt.audience = ['api', 'web']",
        "jwt.audience_claim = 'client_id'",
        "jwt.jwks = '/etc/weir/keys.json'",
        "jwt.plain_http = true\njwt.issuer = 'http://id.example.net'",
        "jwt.ca_file = '/etc/weir/ca.pem'",
        "jwt.header = 'x-token'",
        "jwt.cookie = '__Host-Session'",
        "jwt.query = 'access_token'",
        "scopes = 'roles'",
        "api_keys.query = 'key'",
        "api_keys.basic = true",
    ] {
        let before = read(
            1,
            if line.starts_with("api_keys") {
                "api_keys = {}"
            } else {
                ""
            },
        );
        let after = read(1, line);
        let found = format!(
            "{:?}",
            changes(&before.value.unwrap(), &after.value.expect(line))
        );
        assert!(
            found.contains(&format!("{:?}", line.split(' ').next().unwrap())),
            "{line}: {found}"
        );
    }
}

#[test]
fn errors_name_the_remedy() {
    for (line, expected) in [
        ("jwt.issuer = []", "at least one"),
        ("jwt.audience = []", "at least one"),
        ("jwt.issuer = ['https://a.test', 'b.test']", "add `jwks"),
        ("jwt.issuer = 'http://a.test'", "plain_http = true"),
        ("jwt.jwks = 'http://a.test'", "plain_http = true"),
        ("jwt.jwks = 'keys.json'", "absolute path"),
        ("jwt.ca_file = 'ca.pem'", "absolute path"),
        ("jwt.issuer = 'https://a.test/{tenantid}'", "list their IDs"),
        ("jwt.tenants = ['red']", "needs an issuer with {tenantid}"),
        ("jwt.tenants = ['any']", "write `tenants = \"any\"`"),
        ("jwt.tenants = ['a/b']", "the ID of a tenant"),
        ("jwt.header = 'host'", "cannot carry"),
        ("jwt.cookie = 'a=b'", "the name of a cookie"),
        ("jwt.scopes = 'roles'", "write it in [[auth]]"),
        ("api_keys.query = '?key'", "the name of a parameter"),
        ("api_keys = {}\nscopes = 'a'", "only for jwt"),
    ] {
        let problems = read(2, line).into_result().expect_err(line);
        assert!(
            problems
                .iter()
                .any(|problem| problem.to_string().contains(expected)),
            "{line}: {problems:?}"
        );
    }
}

#[test]
fn only_version_1_accepts_misleading_text() {
    for lines in [
        "jwt.issuer = 'https://a.test/{tenantid}'",
        "api_keys = {}\n[[auth]]\nname = 'anonymous'\napi_keys = {}",
    ] {
        assert_eq!(
            [1, 2].map(|version| read(version, lines).value.is_some()),
            [true, false],
            "{lines}"
        );
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn keys_are_discovered_only_with_tls(
        issuers in prop::collection::vec("(https://|http://|h2c://|/|)(a|localhost.a|localhost@a)[/é#]?", 1..3),
    ) {
        for auth in read(2, &format!("jwt.issuer = {issuers:?}")).value.unwrap_or_default().auths {
            let Credential::Jwt(jwt) = auth.credential else { unreachable!() };
            for issuer in &jwt.issuers {
                prop_assert!(Jwt::discovery_url(&jwt.issuers, issuer).starts_with("https://"));
            }
        }
    }

    #[test]
    fn a_key_with_a_stored_end_expires_or_belongs_to_no_entry(end in "-?[0-9]{0,22}(é| until 1)?") {
        let (auth, found) = ApiKey::split_stored_auth(format!("users until {end}"));
        prop_assert_eq!(found, end.parse().ok());
        prop_assert_eq!(auth == "users", found.is_some());
    }
}

#[test]
fn texts_from_the_consoles_of_issuers_get_advice() {
    for (lines, advice) in [
        (
            "jwt.issuer = 'https://a.test/{tenantId}'",
            "only placeholder",
        ),
        (
            "jwt.issuer = 'https://a.test/.well-known/openid-configuration'",
            "write \"https://a.test\"",
        ),
        (
            "jwt.issuer = 'https://a.test/{tenantid}'\njwt.tenants = 'common'",
            "`tenants = \"any\"`",
        ),
        ("plan = '$.a.b'", "write \"a.b\""),
    ] {
        let problems = read(2, lines).problems;
        assert!(
            problems
                .iter()
                .any(|problem| problem.to_string().contains(advice)),
            "{problems:?}"
        );
    }
}
