//! Variables in paths, wildcards in hosts, and routes that hide each other.

use proptest::{prelude::*, test_runner::RngSeed};
use weir_language::requests::{Scope, check};

const ADMIN_HOST: &str = "host = 'admin.a.test'\nfrom = '192.0.2.0/24'";
const OFFICE: &str = "from = '192.0.2.0/24'";
const BRANCH: &str = "from = '198.51.100.0/24'";
const EXACT: &str = "exact = true";

/// Returns a file with the routes `r0`, `r1` and so on, each from its path and further lines.
fn file(routes: &[(impl AsRef<str>, &str)]) -> String {
    let mut text = "version = 2\n[[service]]\nname = 'app'\nendpoints = 'http://app'\n".to_owned();
    for (number, (path, lines)) in routes.iter().enumerate() {
        let path = path.as_ref();
        text +=
            &format!("[[route]]\nname = 'r{number}'\nservice = 'app'\npath = '{path}'\n{lines}\n");
    }
    text
}

fn problems(routes: &[(impl AsRef<str>, &str)]) -> Vec<String> {
    let problems = check(&file(routes), Scope::Fleet).problems;
    problems.iter().map(ToString::to_string).collect()
}

#[track_caller]
fn assert_one_problem(routes: &[(&str, &str)], expected: &str) {
    let found = problems(routes);
    assert!(
        matches!(&found[..], [one] if format!("{one}\n").contains(expected)),
        "{routes:?}: {found:?}"
    );
}

#[test]
#[rustfmt::skip]
fn patterns_of_other_products_are_translated() {
    for (paths, advice) in [
        (&["/u/:id/x", "/u/<id>/x", "/u/${id}/x", "/u/{{id}}/x", "/u/{id/x", "/u/{id}/x/*"][..], "write \"/u/{id}/x\"\n"),
        (&["/u/{id:[0-9]+}", "/u/{id}.json", "/u/<int:id>", "/u/[id]", r"/u/:id(\d+)", "~/u/(?<id>[^/]+)", r"^/u/(?P<id>\d+)"], "write \"/u/{id}\" (a variable matches every"),
        (&["/u/*", "/u*", "/u/**", "/u/.*", "~ ^/u/(.*)$", "/u/{*rest}", "/u/*rest", "/u/{rest...}", "/u/<path:p>", "/u/:p*", "/u/{proxy+}", "^~ /u/", "/u(/|$)(.*)"], "write \"/u\"\n"),
        (&["= /u", "=/u", "/u$", "^/u/?$", "/u/{$}"], "write \"/u\" and `exact = true`"),
        (&["~* ^/u"], "write \"/u\" and `case = \"any\"`"),
        (&["*", "/*"], "write \"/\"\n"),
        (&["/u/*/x/*/y"], "write \"/u/{name}/x/{name3}/y\"\n"),
        (&["/u/{}", r"/u/\d+"], "write \"/u/{name}\""),
        (&["/*.php", r"~ \.php$", r"^/.*\.php$", "/(a|b)", "/u/**/x", "/u/:id?"], "a route for each path"),
        (&["/{id}/x/{id}"], "has {id} twice"),
    ] {
        for path in paths {
            assert_one_problem(&[(path, "")], advice);
        }
    }
    for (line, advice) in [
        ("host = '.a.test'", "write [\"a.test\", \"*.a.test\"]"),
        ("host = '*'", "remove \"host\""),
        ("host = 'www.*'", "\"*.\" at its beginning"),
        ("host = '*a.test'", "\"*.\" at its beginning"),
        ("host = '*.*.test'", "\"*.\" at its beginning"),
        ("host = '{name}.a.test'", "\"*.\" at its beginning"),
        ("host = '*.0.2.1'", "list the addresses"),
        ("host = 'https://*.a.test'", "write \"*.a.test\""),
        ("cors.origins = '*.a.test'", "\"https://*.a.test\""),
        ("cors.origins = 'https://*'", "\"https://*.example.net\""),
    ] {
        assert_one_problem(&[("/", line)], advice);
    }
}

#[test]
fn variables_and_wildcards_cause_no_message() {
    for route in [
        ("/{userId}", ""),
        ("/", "host = '*.a.test'"),
        ("/", "cors.origins = 'app://*.a.test:81'"),
    ] {
        let outcome = check(&file(&[route]), Scope::Fleet);
        assert_eq!(outcome.problems, []);
    }
}

#[test]
#[rustfmt::skip]
fn duplicate_and_hidden_routes_are_reported() {
    for (routes, expected) in [
        (&[("/a/{x}", ""), ("/a/{y}", "")][..], "match the same requests; a variable matches"),
        (&[("/a", EXACT), ("/a/", EXACT)], "match the same requests; remove one"),
        (&[("/", "host = '*.a.test'"), ("/", "host = ['b', '*.A.test.']")], "match the same requests"),
        (&[("/{x}/a", OFFICE), ("/{y}/A", "")], "differ only in letter case"),
        (&[("/a", ""), ("/a", EXACT), ("/a/{x}", "")], "route \"r0\" is hidden"),
        (&[("/", ""), ("/", EXACT), ("/{x}", EXACT), ("/{x}/{y}", "")], "route \"r0\" is hidden"),
        (&[("/static", ""), ("/{owner}/{repo}", "")], "all paths below its own: /static/{repo}"),
        (&[("/admin", OFFICE), ("/{lang}/docs", BRANCH)], "requests that it guards: /admin/docs"),
        (&[("/{x}/keys", OFFICE), ("/docs/{page}", "host = 'a'\nfrom = '::1'")], "requests that it guards: /docs/keys"),
        (&[("/", ADMIN_HOST), ("/api/v1", "host = '*.a.test'\nfrom = '::1'")], "requests that it guards: admin.a.test/api/v1"),
        (&[("/a", ADMIN_HOST), ("/a/b", BRANCH)], "requests that it guards: admin.a.test/a/b"),
    ] {
        assert_one_problem(routes, expected);
    }
    for routes in [
        &[("/a", OFFICE), ("/a/{x}", ""), ("/a/me", ""), ("/a/{y}/b", "")][..],
        &[("/a/{x}", "methods = 'GET'\ncase = 'any'"), ("/a/{X}", "methods = 'PUT'")],
        &[("/a", ""), ("/a", EXACT), ("/a/{x}", EXACT)],
        &[("/a", "host = 'a'"), ("/a", EXACT), ("/a/{x}", "")],
        &[("/", "host = '*.a.test'"), ("/", "host = 'b.a.test'"), ("/", "")],
        &[("/static", "host = 'a.test'"), ("/{x}/{y}", "host = '*.a.test'")],
        &[("/", ADMIN_HOST), ("/", ""), ("/a", "host = 'b.a.test'"), ("/b", "host = 'admin.a.test'"), ("/c", OFFICE)],
        &[("/", ADMIN_HOST), ("/status", "")],
        &[("/a", ADMIN_HOST), ("/a", "host = 'admin.a.test'\nexact = true"), ("/a/{x}", "")],
        &[("/admin", OFFICE), ("/{lang}/docs", ""), ("/{x}/{y}", "")],
        &[("/", ADMIN_HOST), ("/api", BRANCH), ("/api", ADMIN_HOST)],
        &[("/static", EXACT), ("/{x}/{y}", "")],
        &[("/admin", OFFICE), ("/{lang}", "")],
        &[("/admin", OFFICE), ("/{lang}/docs", BRANCH), ("/admin/docs", OFFICE)],
    ] {
        assert_eq!(problems(routes), [""; 0], "{routes:?}");
    }
}

#[test]
fn a_hidden_route_is_found_among_the_most_routes_that_all_cross() {
    let pair = |number| [format!("/a{number}"), format!("/{{x}}/b{number}")];
    let mut routes = Vec::from_iter((0..4_999).flat_map(pair).map(|path| (path, BRANCH)));
    routes.push(("/admin".into(), OFFICE));
    assert!(matches!(&problems(&routes)[..], [one] if one.contains("/admin/b")));
}

#[test]
fn a_method_that_avoids_a_limit_is_reported() {
    const GET: &str = "methods = 'GET'";
    let limited = format!("{GET}\n[[limit]]\nname = 'l'\nroutes = 'r0'\nrate = '2 requests/s'");
    let search = ("/a/search", limited.as_str());
    let expected = |route| {
        format!("with another method, /a/search takes route \"{route}\" to the same service")
    };
    assert_one_problem(&[search, ("/", "")], &expected("r1"));
    assert_one_problem(
        &[search, ("/", ""), ("/{x}", "methods = 'PUT'")],
        &expected("r2"),
    );
    assert_one_problem(
        &[
            search,
            ("/a/search", "methods = 'PUT'"),
            ("/a", GET),
            ("/", ""),
        ],
        &expected("r3"),
    );
    for routes in [
        &[("/a/search", GET), ("/", "")][..],
        &[search, ("/", GET)],
        &[search, ("/", OFFICE)],
        &[search, ("/a", EXACT)],
        &[search, ("/a/search", ""), ("/", "")],
        &[search, ("/b", "")],
    ] {
        assert_eq!(problems(routes), [""; 0], "{routes:?}");
    }
}

#[test]
fn a_redirect_to_the_same_route_is_reported() {
    for (location, warnings) in [("/a/", 1), ("/a?b", 1), ("/a/b", 0), ("/ab", 0)] {
        let respond = format!("respond = {{ status = 308, location = '{location}' }}");
        let text = file(&[("/a", EXACT)]).replace("service = 'app'", &respond);
        assert_eq!(
            check(&text, Scope::Fleet).problems.len(),
            warnings,
            "{location}"
        );
    }
}

#[test]
fn the_arrangements_of_variables_are_bounded() {
    let all_of_length = |length: u32| {
        let path = |bits: u32| -> String {
            let segment = |at| {
                if bits >> at & 1 == 0 {
                    format!("/a{bits}")
                } else {
                    format!("/{{v{at}}}")
                }
            };
            (0..length).map(segment).collect()
        };
        problems(&Vec::from_iter(
            (0..1 << length).map(|bits| (path(bits), "")),
        ))
    };
    assert_eq!(all_of_length(9), [""; 0]);
    assert!(matches!(&all_of_length(10)[..], [one] if one.contains("more than 1024 arrangements")));
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::with_cases(2_000) })]

    #[test]
    fn a_path_has_a_final_form_or_advice_that_is_accepted(path in r"(= |~|\^)?/(/|/|a|ä|\{a\}|%7B|\.\*|[{}<>:*$(\[]){0,7}") {
        let read = |path: &str| Some(check(&file(&[(path, "")]), Scope::Fleet).value?.routes.pop()?.path);
        if let Some(normal) = read(&path) {
            prop_assert_eq!(read(&normal), Some(normal));
        } else if let Some((_, advice)) = problems(&[(&path, "")])[0].split_once("; write \"/") {
            let advised = format!("/{}", advice.split('"').next().unwrap());
            prop_assert!(read(&advised).is_some(), "{advised}");
        }
    }

    #[test]
    fn a_host_has_a_wildcard_only_as_its_first_label(host in r"(\*\.)?(\*|\.|A|b|1|ä|:|\[::1\]){0,4}") {
        let read = |host: &str| check(&file(&[("/", &*format!("host = '{host}'"))]), Scope::Fleet).value?.routes.pop()?.hosts.pop();
        if let Some(normal) = read(&host) {
            prop_assert!(!normal.strip_prefix("*.").unwrap_or(&normal).contains('*'));
            prop_assert_eq!(read(&normal), Some(normal.to_lowercase()));
        }
    }
}
