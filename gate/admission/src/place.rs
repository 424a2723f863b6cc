//! The places of credentials in a request: headers, cookies and the query.

use std::borrow::Cow;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use http::{HeaderMap, HeaderName, HeaderValue, Uri, header::AUTHORIZATION};
use weir_fields::{cookies, parameter, parameters};
use weir_model::requests;

/// A named part of a request. A client may send it several times.
#[derive(PartialEq, Eq)]
pub(crate) enum Field {
    Header(HeaderName),
    Query(String),
    Cookie(String),
}

/// The form of a credential within its field.
#[derive(PartialEq, Eq)]
pub(crate) enum Form {
    /// The whole value, or the part after `Bearer`.
    Plain,
    Bearer,
    Basic,
}

/// The place of a credential.
pub(crate) struct Place {
    pub(crate) field: Field,
    pub(crate) form: Form,
}

impl Place {
    pub(crate) fn new(place: &requests::Place) -> Self {
        use requests::Place::{Basic, Bearer, Cookie, Header, Query};
        let (field, form) = match place {
            Header(name) => (
                Field::Header(name.parse().unwrap_or(AUTHORIZATION)),
                Form::Plain,
            ),
            Bearer => (Field::Header(AUTHORIZATION), Form::Bearer),
            Basic => (Field::Header(AUTHORIZATION), Form::Basic),
            Query(name) => (Field::Query(name.clone()), Form::Plain),
            Cookie(name) => (Field::Cookie(name.clone()), Form::Plain),
        };
        Self { field, form }
    }

    /// Returns the credential in the first value of the field.
    pub(crate) fn credential<'a>(
        &self,
        headers: &'a HeaderMap,
        uri: &'a Uri,
    ) -> Option<Cow<'a, [u8]>> {
        self.decode(self.field.find(headers, uri, |_| true)?)
    }

    /// Returns the credential in a value of the field, unless it is empty or has another form.
    pub(crate) fn decode<'a>(&self, value: &'a [u8]) -> Option<Cow<'a, [u8]>> {
        let credential = match (&self.form, &self.field) {
            (Form::Basic, _) => user_and_password(value)
                .map(|[_, password]| password)?
                .into(),
            (Form::Bearer, _) => after_scheme(b"bearer ", value)?.into(),
            // No credential has blanks, so `+` stands for itself.
            (Form::Plain, Field::Query(_)) => Cow::from(percent_encoding::percent_decode(value)),
            (Form::Plain, _) => after_scheme(b"bearer ", value).unwrap_or(value).into(),
        };
        (!credential.is_empty()).then_some(credential)
    }
}

impl Field {
    /// Returns the first of its values that meets a condition.
    pub(crate) fn find<'a>(
        &self,
        headers: &'a HeaderMap,
        uri: &'a Uri,
        mut is_wanted: impl FnMut(&[u8]) -> bool,
    ) -> Option<&'a [u8]> {
        let is_wanted = |value: &&[u8]| is_wanted(value);
        match self {
            Self::Header(name) => headers
                .get_all(name)
                .into_iter()
                .map(HeaderValue::as_bytes)
                .find(is_wanted),
            Self::Query(name) => parameters(uri, name).find(is_wanted),
            Self::Cookie(name) => cookies(headers, name).find(is_wanted),
        }
    }

    pub(crate) fn is_repeated(&self, headers: &HeaderMap, uri: &Uri) -> bool {
        let mut is_seen = false;
        self.find(headers, uri, |_| std::mem::replace(&mut is_seen, true))
            .is_some()
    }
}

/// Removes a parameter from the query. The others keep their order and spelling.
pub(crate) fn remove_parameter(name: &str, uri: &mut Uri) {
    let pairs = uri.query().unwrap_or_default().split('&');
    let kept: Vec<_> = pairs
        .filter(|pair| parameter(name, pair).is_none())
        .collect();
    let mark = if kept.is_empty() { "" } else { "?" };
    let target = [uri.path(), mark, &kept.join("&")].concat();
    let mut parts = uri.clone().into_parts();
    // The rest of a valid target is valid.
    if let Ok(target) = target.try_into() {
        parts.path_and_query = Some(target);
    }
    if let Ok(shorter) = Uri::from_parts(parts) {
        *uri = shorter;
    }
}

/// Decodes the value of a header with Basic authentication.
pub(crate) fn user_and_password(value: &[u8]) -> Option<[Vec<u8>; 2]> {
    let login = STANDARD.decode(after_scheme(b"basic ", value)?).ok()?;
    let mut parts = login.splitn(2, |&byte| byte == b':').map(Vec::from);
    Some([parts.next()?, parts.next()?])
}

fn after_scheme<'a>(scheme: &[u8], value: &'a [u8]) -> Option<&'a [u8]> {
    let (start, rest) = value.split_at_checked(scheme.len())?;
    start
        .eq_ignore_ascii_case(scheme)
        .then(|| rest.trim_ascii())
}

#[cfg(test)]
mod tests {
    use http::header::COOKIE;

    use super::*;

    /// Returns a random series of `own` and `others`, and those of its elements that are `others`.
    fn mixed<'a>(seed: u64, own: &[&'a str], others: &[&'a str]) -> [Vec<&'a str>; 2] {
        let mut random = fastrand::Rng::with_seed(seed);
        let all: Vec<_> = (0..random.usize(1..6))
            .filter_map(|_| random.choice([own, others].concat()))
            .collect();
        let rest = all
            .iter()
            .copied()
            .filter(|one| others.contains(one))
            .collect();
        [all, rest]
    }

    #[test]
    fn a_parameter_is_found_and_removed_in_every_spelling() {
        let place = Place::new(&requests::Place::Query("key".to_owned()));
        let headers = HeaderMap::new();
        for seed in 0..1_000 {
            let others = ["", "keys=1", "a=key=1", "%=%", "Key=%20", "key%3D1"];
            let [all, rest] = mixed(seed, &["key=a+=", "%6Be%79=a%2b%3D"], &others);
            let mut uri: Uri = format!("http://a.test//%2F?{}", all.join("&"))
                .parse()
                .unwrap();
            let count = all.len() - rest.len();
            assert_eq!(
                place.credential(&headers, &uri).as_deref(),
                (count > 0).then_some(&b"a+="[..]),
                "seed {seed}"
            );
            assert_eq!(
                place.field.is_repeated(&headers, &uri),
                count > 1,
                "seed {seed}"
            );
            remove_parameter("key", &mut uri);
            assert_eq!(
                (uri.path(), uri.query().unwrap_or_default()),
                ("//%2F", &*rest.join("&")),
                "seed {seed}"
            );
        }
    }

    #[test]
    fn a_cookie_is_found_in_any_line() {
        let place = Place::new(&requests::Place::Cookie("id".to_owned()));
        let uri = Uri::default();
        for seed in 0..1_000 {
            let others = ["", "id", "ID=b", "id2=b", "x=id=b", "é=\""];
            let [all, rest] = mixed(seed, &["id=a", " id = \"a\" "], &others);
            let lines = all
                .chunks(2)
                .map(|pairs| (COOKIE, pairs.join(";").into_bytes().try_into().unwrap()));
            let headers: HeaderMap = lines.collect();
            let count = all.len() - rest.len();
            assert_eq!(
                place.credential(&headers, &uri).as_deref(),
                (count > 0).then_some(&b"a"[..]),
                "seed {seed}"
            );
            assert_eq!(
                place.field.is_repeated(&headers, &uri),
                count > 1,
                "seed {seed}"
            );
        }
    }
}
