//! The keys of one `[[auth]]`.

mod jwt;
mod places;

use weir_model::requests::{Auth, Credential, Route, Version};

use super::names::Entry;
use crate::{Diagnostic, Table};

pub(super) fn read(Entry { name, mut table }: Entry<'_>, version: Version) -> Option<Auth> {
    if version.defaults().refuses_misleading_text && name.as_deref() == Some(Route::ANONYMOUS) {
        table.error(
            Diagnostic::new("the name \"anonymous\" stands for clients without a credential")
                .suggest("give this [[auth]] another name"),
        );
    }
    let [jwt, api_keys] = ["jwt", "api_keys"].map(|key| table.optional(key));
    let [customer, plan, jwks] = ["customer", "plan", "jwks"].map(|key| table.optional(key));
    let for_jwt = [customer, plan, table.optional("scopes"), jwks];
    let found = match (jwt, api_keys) {
        (Some(jwt), None) => jwt.table().and_then(|mut table| {
            let places = places::of_tokens(&mut table);
            let jwt = jwt::read(table, for_jwt, version)?;
            Some((Credential::Jwt(Box::new(jwt)), places))
        }),
        (None, Some(api_keys)) => {
            for value in for_jwt.iter().flatten() {
                value.key_error(
                    Diagnostic::new(format!("\"{}\" is only for jwt", value.key())).suggest(
                        "an API key gets its customer, plan and scopes from `weir key add`",
                    ),
                );
            }
            let places = api_keys.table().map(places::of_api_keys);
            places.map(|places| (Credential::ApiKeys, places))
        }
        _ => {
            table.error(Diagnostic::new(
                "an [[auth]] needs exactly one of \"jwt\" and \"api_keys\"",
            ));
            None
        }
    };
    let of_jwt = [
        "issuer",
        "tenants",
        "audience",
        "audience_claim",
        "plain_http",
        "ca_file",
        "cookie",
    ];
    table.misplaced(&of_jwt.map(|key| (key, "`jwt = { … }`")));
    table.finish_with(super::foreign::absent_feature);
    let (credential, places) = found?;
    Some(Auth {
        name: name?,
        credential,
        places,
    })
}

/// Returns true if an optional key is `true`.
fn is_enabled(table: &mut Table<'_>, key: &'static str) -> bool {
    table
        .optional(key)
        .is_some_and(|value| value.boolean() == Some(true))
}
