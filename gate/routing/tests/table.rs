//! Paths and the table of routes.

use proptest::prelude::*;
use weir_model::requests::{Handler, Requests, Route, Version};
use weir_routing::{
    Match, PathError, Table, fill_variables, matches_origin, normalize_path, service_path, variable,
};

/// Builds a document from rows of hosts, path and methods. A path that begins with `=` is exact.
fn table(rows: &[(&str, &str, &str)]) -> Requests {
    let words = |text: &str| text.split_whitespace().map(String::from).collect();
    let route = |&(hosts, path, methods): &(&str, &str, &str)| Route {
        error: None,
        name: String::new(),
        hosts: words(hosts),
        path: path.trim_start_matches('=').into(),
        methods: words(methods),
        handler: Handler::Service(0),
        response_headers: Default::default(),
        upgrades: Vec::new(),
        auth: Vec::new(),
        scopes: Vec::new(),
        limits: Vec::new(),
        cost: 1,
        timeout: Route::UNROUTED_TIMEOUT,
        states_timeout: false,
        ignores_case: false,
        is_exact: path.starts_with('='),
        from: Vec::new(),
        limit_headers: Default::default(),
        add_prefix: None,
        admits_anonymous: false,
        max_grpc_body_bytes: None,
        max_body_bytes: None,
        priority: Default::default(),
        strip_prefix: None,
        request_headers: Default::default(),
        cors: None,
    };
    Requests {
        routes: rows.iter().map(route).collect(),
        ..Requests::default()
    }
}

/// Checks rows of `METHOD host/path` and the position of its route, or the status.
#[track_caller]
fn expect(requests: &Requests, rows: &[(&str, usize)]) {
    let table = Table::new(requests);
    for &(request, expected) in rows {
        let (method, target) = request.split_once(' ').expect("a method");
        let (host, path) = target.split_at(target.find('/').expect("a path"));
        let found = match table
            .find(requests, host, method, path)
            .map(|(found, _)| found)
        {
            Ok(Match::Route(index)) => index,
            Ok(Match::MethodNotAllowed { .. }) => 405,
            Ok(Match::NotFound | Match::Ambiguous) => 404,
            Err(_) => 400,
        };
        assert_eq!(found, expected, "{request}");
    }
}

#[test]
fn paths_are_normalized_or_refused() {
    use PathError::{
        AboveRoot, DotsWithParameters, Escape, HiddenSeparator, OnlyParameters, Relative,
    };
    for (path, expected) in [
        ("/", Ok("/")),
        ("/v1/orders/", Ok("/v1/orders/")),
        ("/v1/orders/../admin", Ok("/v1/admin")),
        ("/v1/orders/%2e%2E/admin", Ok("/v1/admin")),
        ("//v1//admin", Ok("/v1/admin")),
        ("/a/./b/.", Ok("/a/b/")),
        ("/a/..", Ok("/")),
        ("/.well-known/...", Ok("/.well-known/...")),
        ("/%65xport%20%c3%a4", Ok("/export%20%c3%a4")),
        ("/%252e%252e/a", Ok("/%252e%252e/a")),
        ("/a%2Fb", Err(HiddenSeparator)),
        ("/a%5cb", Err(HiddenSeparator)),
        ("/a%00", Err(HiddenSeparator)),
        ("/a\\b", Err(HiddenSeparator)),
        ("/%zz", Err(Escape)),
        ("/%%32%65", Err(Escape)),
        ("/a%2", Err(Escape)),
        ("/a/../..", Err(AboveRoot)),
        ("/v1/orders/..;/admin", Err(DotsWithParameters)),
        ("/v1/%2e%2e%3Bx/admin", Err(DotsWithParameters)),
        ("/v1/.;x/admin", Err(DotsWithParameters)),
        ("/;admin/public", Err(OnlyParameters)),
        ("/shop/;jsessionid=1", Ok("/shop/;jsessionid=1")),
        ("*", Err(Relative)),
        ("", Err(Relative)),
    ] {
        assert_eq!(normalize_path(path), expected.map(Into::into), "{path}");
    }
}

#[test]
fn no_spelling_escapes_the_longest_route() {
    let table = table(&[
        ("", "/v1/orders", ""),
        ("", "/v1/orders/export", "GET HEAD"),
        ("", "/v1/orders/all:purge", ""),
    ]);
    let rows = [
        ("GET a/v1/orders/%65xport", 1),
        ("GET a/v1/orders/export;a=1", 1),
        ("GET a/v1;a/orders/export/;b", 1),
        ("GET a/v1/orders/export%3Bb", 0),
        ("GET a/v1/orders/all%3apurge", 2),
        ("POST a/v1/orders/export", 405),
        ("GET a/v1/ordersX", 404),
        ("GET a/V1/orders", 404),
    ];
    expect(&table, &rows);
}

#[test]
fn prefixes_match_as_in_the_gateway_api() {
    let table = table(&[
        ("", "/", ""),
        ("", "/v2", ""),
        ("", "/match/prefix", ""),
        ("", "/match/prefix/one", ""),
        ("", "/match", ""),
    ]);
    let rows = [
        ("GET a/", 0),
        ("GET a/example", 0),
        ("GET a/v2", 1),
        ("GET a/v2/", 1),
        ("GET a/v2/example", 1),
        ("GET a/v2example", 0),
        ("GET a/foo/v2/example", 0),
        ("GET a/match/prefix/one/any", 3),
        ("GET a/match/prefix/any", 2),
        ("GET a/match/any", 4),
    ];
    expect(&table, &rows);
}

#[test]
fn methods_match_as_in_the_gateway_api_but_never_select_a_shorter_path() {
    let table = table(&[
        ("", "/", "POST"),
        ("", "/", "GET HEAD"),
        ("", "/path1", "GET HEAD"),
        ("", "/path5", ""),
        ("", "/path5", "DELETE"),
        ("", "/", "PATCH"),
    ]);
    let rows = [
        ("POST a/", 0),
        ("GET a/", 1),
        ("HEAD a/", 1),
        ("PUT a/", 405),
        ("GET a/path1", 2),
        ("POST a/path1", 405),
        ("PATCH a/path5", 3),
        ("DELETE a/path5", 4),
        ("PATCH a/other", 5),
    ];
    expect(&table, &rows);
}

#[test]
fn hosts_match_without_case_port_and_final_dot() {
    let table = table(&[
        ("example.com example.net [::1]", "/", ""),
        ("example.com", "/v2", ""),
        ("", "/v2", ""),
        ("", "/v2/status", ""),
    ]);
    let rows = [
        ("GET Example.COM.:8443/", 0),
        ("GET example.net/a", 0),
        ("GET [::1]/", 0),
        ("GET [::1]:80/", 0),
        ("GET example.com/v2", 1),
        ("GET example.org/v2", 2),
        ("GET example.com/v2/status", 3),
        ("GET example.org/", 404),
        ("GET www.example.com/", 404),
    ];
    expect(&table, &rows);
}

fn replace_prefix(path: &str, stripped: &str, added: &str) -> Result<String, PathError> {
    let route = &mut table(&[("", "/", "")]).routes[0];
    [route.strip_prefix, route.add_prefix] =
        [stripped, added].map(|prefix| (!prefix.is_empty()).then(|| prefix.into()));
    service_path(route, path).map(|path| path.expect("another path"))
}

#[test]
#[rustfmt::skip]
fn prefixes_are_stripped_by_segment_and_added() {
    for (path, stripped, added, expected) in [
        ("/v1/a", "/v1/a", "", Ok("/")),
        ("/v1/a/", "/v1/a", "", Ok("/")),
        ("/v1/a/b/c/", "/v1/a", "", Ok("/b/c/")),
        ("/v1;x/a;z/b", "/v1/a", "", Ok("/b")),
        ("/v1/acme/b%2Fc", "/v1/{x}", "/api", Ok("/api/b%2Fc")),
        ("/v1", "/v1", "/api", Ok("/api")),
        ("/v1/", "/v1", "/api", Ok("/api/")),
        ("/", "", "/api", Ok("/api/")),
        ("/v1//b", "/v1", "/api", Ok("/api//b")),
        ("/v1//b", "/v1", "", Err(PathError::LeadingSlashes)),
        ("/v1/a%2Fb/admin%2Fc", "/v1/{x}", "", Err(PathError::SlashesMoveSegments)),
        ("/v1;a%2Fb/admin%2Fc", "/v1", "", Err(PathError::SlashesMoveSegments)),
    ] {
        assert_eq!(replace_prefix(path, stripped, added), expected.map(Into::into), "{path}");
    }
}

#[test]
fn rank_is_length_then_first_literal_then_host_then_exactness() {
    let table = table(&[
        ("", "/u", ""),
        ("", "/u/{id}", ""),
        ("", "/u/me", ""),
        ("", "=/u/{name}/export", ""),
        ("", "/{kind}/me/export", ""),
        ("", "=/u", ""),
        ("*.test", "/u", ""),
        ("*.b.test", "/u", ""),
        ("a.b.test", "/u", ""),
        ("a.b.test", "/u/{id}", ""),
        ("", "/u/%7Bid%7D", ""),
    ]);
    let rows = [
        ("GET h/u/", 5),
        ("GET h/u/Ada/x", 1),
        ("GET h/u/me", 2),
        ("GET h/u/Me", 1),
        ("GET h/u/me/export/", 3),
        ("GET h/u/me/export/x", 4),
        ("GET h/u/7/export/x", 1),
        ("GET h/u/{id}", 10),
        ("GET test/u", 5),
        ("GET .test/u", 5),
        ("GET atest/u", 5),
        ("GET b.test/u", 6),
        ("GET X.a.B.test.:81/u", 7),
        ("GET a.b.test/u", 8),
        ("GET a.b.test/u/7", 9),
        ("GET a.b.test/u/me", 2),
    ];
    expect(&table, &rows);
}

/// Returns a [`table`] of version 2, in which the routes at these positions have these ways to authenticate.
fn guarded(rows: &[(&str, &str, &str)], guards: &[(usize, &[usize])]) -> Requests {
    let mut requests = table(rows);
    requests.version = Version::Two;
    for &(position, auth) in guards {
        requests.routes[position].auth = auth.to_vec();
    }
    requests
}

#[test]
fn a_variable_takes_no_request_from_a_stronger_guard() {
    let rows = [
        ("", "/admin", ""),
        ("", "/{lang}/docs", "GET"),
        ("", "/admin/public", ""),
        ("", "/{lang}/{topic}/help", ""),
        ("", "/{lang}/team", ""),
        ("", "/{lang}/team/photos", ""),
        ("", "/{lang}/orders", ""),
        ("", "/{lang}/billing", ""),
        ("", "/{tenant}/keys", "PUT"),
        ("", "/static/{file}", ""),
    ];
    let guards: [(_, &[_]); _] = [(0, &[0]), (4, &[0]), (6, &[0, 1]), (7, &[1]), (8, &[0])];
    let expected = [
        ("GET h/en/docs", 1),
        ("GET h/admin/docs", 0),
        ("POST h/admin/docs/a", 0),
        ("GET h/%61dmin;x/docs", 0),
        ("GET h/Admin/docs", 404),
        ("GET h/admin/a/help", 0),
        ("GET h/admin/public/help", 3),
        ("GET h/admin/Public/help", 0),
        ("GET h/admin/public;x/help", 404),
        ("GET h/admin/team", 4),
        ("GET h/en/team/photos", 5),
        ("GET h/admin/team/photos", 0),
        ("GET h/admin/orders", 0),
        // Each of the two guards admits clients that the other refuses.
        ("GET h/admin/billing", 7),
        ("PUT h/static/keys", 8),
        ("GET h/static/keys", 405),
    ];
    expect(&guarded(&rows, &guards), &expected);
}

#[test]
fn a_wider_host_takes_no_request_from_a_stronger_guard() {
    let rows = [
        ("in.a.test", "/", ""),
        ("", "/status", ""),
        ("*.a.test", "/news", ""),
        ("in.a.test b.test", "/api", ""),
        ("", "/api/login", ""),
        ("", "/metrics", ""),
        ("*.closed.test", "/", ""),
        ("www.closed.test", "/news", ""),
    ];
    let expected = [
        ("GET b.test/status", 1),
        ("GET IN.a.test.:80/status/users", 0),
        ("GET www.a.test/news", 2),
        ("GET in.a.test/news", 0),
        ("GET in.a.test/api", 3),
        ("GET in.a.test/api/login", 4),
        ("GET in.a.test/metrics", 5),
        ("GET www.closed.test/status", 6),
        ("GET www.closed.test/news", 7),
    ];
    expect(
        &guarded(&rows, &[(0, &[0]), (5, &[1]), (6, &[0])]),
        &expected,
    );
}

#[test]
fn odd_spellings_pass_unless_they_may_mean_a_guarded_route() {
    let mut requests = table(&[
        ("", "/", ""),
        ("", "/u/{id}", ""),
        ("", "/u/me", ""),
        ("", "=/u/{id}/photo", ""),
        ("", "/{lang}/keys", ""),
    ]);
    requests.version = Version::Two;
    requests.routes[1].auth = vec![0];
    requests.routes[4].auth = vec![0];
    let rows = [
        ("GET h/u/Ada%40b;v=1/photo/", 3),
        ("GET h/u/me/a;1/b%3A//c%2Fd", 2),
        ("GET h/u/me;x", 404),
        ("GET h/u/;x", 404),
        ("GET h/u/7/photo/;x", 404),
        ("GET h/u/7/photo//", 400),
        ("GET h/u//photo", 400),
        ("GET h/u/a%2Fb/photo", 400),
        ("GET h/en/Keys", 404),
        ("GET h/en;a%2Fb/keys%2Fc", 400),
    ];
    expect(&requests, &rows);
}

#[test]
fn two_final_slashes_may_leave_an_exact_route() {
    let mut requests = table(&[("", "/", ""), ("", "=/a", ""), ("", "/a/{x}", "")]);
    requests.routes[0].auth = vec![0];
    let table = Table::new(&requests);
    let is_guarded =
        |path| table.is_guarded_literally(&requests, "h", "GET", path, &requests.routes[1]);
    assert_eq!(["/a/", "/a//"].map(is_guarded), [false, true]);
}

#[test]
fn all_spellings_of_a_value_are_one_variable() {
    for path in [
        "/u/a@ä",
        "/u/%41%40%c3%84/",
        "//u/./x/../a@ä;v=1",
        "/u/a@ä%2Fx",
    ] {
        assert_eq!(variable(path, 1), Some("a@ä".into()), "{path}");
    }
    assert_eq!(variable("/u/", 1), None);
    assert_eq!(fill_variables("/u/{id}", "/U/A\"%0d;x/b"), "/u/A%22%0D");
}

#[test]
fn a_wildcard_in_an_origin_stands_only_for_labels() {
    for (origin, expected) in [
        ("https://a.shop.test", true),
        ("https://a.b-1.shop.test", true),
        ("https://shop.test", false),
        ("https://.shop.test", false),
        ("https://ashop.test", false),
        ("http://a.shop.test", false),
        ("https://a.shop.test:444", false),
        ("https://a.shop.test.other.test", false),
        ("https://other.test/.shop.test", false),
        ("https://*.shop.test", false),
    ] {
        assert_eq!(
            matches_origin("https://*.shop.test", origin.as_bytes()),
            expected,
            "{origin}"
        );
    }
}

#[test]
fn version_2_passes_a_method_to_a_shorter_path_with_the_same_guard() {
    let mut requests = table(&[
        ("", "/", ""),
        ("", "/a", "PUT"),
        ("", "/a/b", "POST"),
        ("h", "/a", "PATCH"),
        ("", "/a/b/c", "POST"),
    ]);
    requests.version = Version::Two;
    requests.routes[4].auth = vec![0];
    expect(
        &requests,
        &[
            ("PUT x/a/b", 1),
            ("GET x/a/b", 0),
            ("PUT h/a", 1),
            ("PATCH h/a/b", 3),
            ("put x/a/b", 405),
            ("GET x/a/b/c", 405),
        ],
    );
    requests.routes[1].auth = vec![0];
    expect(&requests, &[("PUT x/a/b", 405), ("GET x/a/b", 405)]);
}

#[test]
fn letter_case_avoids_no_scope_and_no_other_credential() {
    let mut requests = table(&[
        ("", "/", ""),
        ("", "/same", ""),
        ("", "/scoped", ""),
        ("", "/Fewer", ""),
        ("", "/open", ""),
    ]);
    for (route, auth) in requests
        .routes
        .iter_mut()
        .zip([&[0, 1][..], &[1, 0], &[0, 1], &[0], &[]])
    {
        route.auth = auth.to_vec();
    }
    requests.routes[2].scopes = vec!["export".into()];
    expect(
        &requests,
        &[
            ("GET a/Same", 0),
            ("GET a/Scoped", 404),
            ("GET a/fewer", 404),
            ("GET a/Fewer", 3),
            ("GET a/Open", 0),
        ],
    );
}

/// Returns the segments of a path for a server that has the habits whose bits are set.
fn as_a_server_reads(path: &str, habits: u8) -> Vec<String> {
    let [decodes, merges, folds, resolves] = [1, 2, 4, 8].map(|bit| habits & bit != 0);
    let path = if decodes {
        path.replace("%2F", "/").replace("%2e", ".")
    } else {
        path.into()
    };
    let mut segments = Vec::new();
    for segment in path.split('/').skip(1) {
        match segment {
            "" if merges => {}
            "." if resolves => {}
            ".." if resolves => drop(segments.pop()),
            name if folds => segments.push(name.to_lowercase()),
            name => segments.push(name.to_owned()),
        }
    }
    segments
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(5_000))]

    #[test]
    fn no_server_reads_the_path_of_an_open_route_as_a_guarded_one(
        path in "/([abAB.]|a|\\.\\.|%2e%2e)((/|/|//|%2F)([abAB.]|b|\\.\\.|%2e%2e)){0,4}",
        version in prop::sample::select(&[Version::One, Version::Two][..]),
    ) {
        let mut requests = table(&[("", "/", ""), ("", "/a/b", ""), ("", "/a/b/a", "")]);
        requests.version = version;
        requests.routes[1].auth = vec![0];
        if let Ok((Match::Route(0 | 2), sent)) = Table::new(&requests).find(&requests, "h", "GET", &path) {
            for habits in 0..16 {
                let read = as_a_server_reads(&sent, habits).join("/") + "/";
                prop_assert!(!read.starts_with("a/b/") || read.starts_with("a/b/a/"), "{sent} as {read}");
            }
        }
    }

    #[test]
    fn a_normal_path_stays_as_it_is(path in "/(/|\\.|%2e|%25|%3b|%|;|2|e|ä){0,12}") {
        if let Ok(normal) = normalize_path(&path) {
            prop_assert_eq!(normalize_path(&normal), Ok(normal.clone()));
            prop_assert!(!normal.contains("//"));
            prop_assert!(normal.split('/').all(|segment| segment != ".." && segment != "."));
            prop_assert!(replace_prefix(&normal, "/e", "").is_ok_and(|rest| rest.starts_with('/')));
        }
    }
}
