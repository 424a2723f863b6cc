//! Random tables of routes against naive servers, each of which reads paths in its own way.

use std::collections::BTreeSet;

use proptest::{collection::vec, prelude::*, sample::select, test_runner::RngSeed};
use weir_language::requests::{Scope, parse};
use weir_model::requests::{Requests, Route};
use weir_routing::{Match, Table, is_misleading, variable};

const HOST: &str = "a.b.test";
/// The hosts of routes that match [`HOST`], from the worst to the best.
const HOSTS: [&str; 4] = ["", "*.test", "*.b.test", HOST];
const GUARDS: [&str; 5] = [
    "service = 'app'",
    "service = 'app'",
    "service = 'app'\nauth = 'staff'",
    "service = 'app'\nfrom = '192.0.2.0/24'",
    "respond.status = 403",
];
const LITERALS: [&str; 2] = ["a", "B"];
#[rustfmt::skip]
const PIECES: [&str; 16] = [
    "/a", "/a", "/a", "/B", "/B", "/B", "/z", "/A", "/b", "/%61", "/a;p", "/B;p", "/;p", "/", "%2Fa", "%2FB",
];

/// The parts of a generated route. A segment beyond [`LITERALS`] is a variable.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Shape {
    segments: Vec<usize>,
    host: &'static str,
    is_exact: bool,
    methods: &'static str,
}

prop_compose! {
    fn shapes()(
        segments in vec(0..=LITERALS.len(), 0..4),
        host in select(&["", "", "", "*.test", "*.b.test", HOST, "*.a.b.test"][..]),
        is_exact in prop::bool::weighted(0.3),
        methods in select(&["", "", "methods = 'GET'", "methods = 'PUT'"][..]),
    ) -> Shape {
        Shape { segments, host, is_exact, methods }
    }
}

prop_compose! {
    /// Files whose one limit counts by the last variable of some routes.
    fn files()(
        version in 1..=2,
        routes in prop::collection::btree_map(shapes(), (select(&GUARDS[..]), any::<bool>()), 2..14),
    ) -> String {
        let mut text = format!(
            "version = {version}\ndefaults.auth = []\n[[auth]]\nname = 'staff'\napi_keys = {{}}\n\
             [[service]]\nname = 'app'\nendpoints = 'http://app'\n"
        );
        let mut limited = Vec::new();
        for (number, (shape, (guard, is_limited))) in routes.into_iter().enumerate() {
            let lines = shape.lines();
            text += &format!("[[route]]\nname = 'r{number}'\n{lines}\n{guard}\n");
            limited.extend((is_limited && lines.contains("{id}")).then(|| format!("r{number}")));
        }
        if !limited.is_empty() {
            text += &format!("[[limit]]\nname = 'l'\nper = 'path:id'\nrate = '9 rps'\nroutes = {limited:?}\n");
        }
        text
    }
}

impl Shape {
    fn lines(&self) -> String {
        let Self {
            segments,
            host,
            is_exact,
            methods,
        } = self;
        let segment = |at: usize| match LITERALS.get(segments[at]) {
            Some(&literal) => literal.into(),
            None if segments[at + 1..].contains(&LITERALS.len()) => format!("{{v{at}}}"),
            None => "{id}".into(),
        };
        let path = Vec::from_iter((0..segments.len()).map(segment)).join("/");
        format!("path = '/{path}'\nexact = {is_exact}\n{methods}\nhost = '{host}'")
            .replace("host = ''", "")
    }
}

/// A server with the same routes as the gate.
#[derive(Clone, Copy, Debug, Default)]
struct Server {
    removes_parameters_first: bool,
    removes_parameters: bool,
    decodes_letters: bool,
    decodes_slashes: bool,
    merges_slashes: bool,
    has_empty_variables: bool,
    ignores_case: bool,
}

impl Server {
    fn all() -> impl Iterator<Item = Self> {
        (0..3).flat_map(|parameters| {
            (0..18).map(move |number| Self {
                removes_parameters_first: parameters == 2,
                removes_parameters: parameters > 0,
                decodes_letters: number % 3 > 0,
                decodes_slashes: number % 3 == 2,
                merges_slashes: number / 3 % 3 == 1,
                has_empty_variables: number / 3 % 3 == 2,
                ignores_case: number >= 9,
            })
        })
    }

    fn read(self, path: &str) -> Vec<String> {
        let mut path = path.to_owned();
        let without_parameters = |path: &str| {
            Vec::from_iter(path.split('/').filter_map(|part| part.split(';').next())).join("/")
        };
        if self.removes_parameters_first {
            path = without_parameters(&path);
        }
        if self.decodes_letters {
            path = path.replace("%61", "a");
        }
        if self.decodes_slashes {
            path = path.replace("%2F", "/");
        }
        if self.removes_parameters {
            path = without_parameters(&path);
        }
        let segments = path.split_terminator('/').skip(1).map(String::from);
        segments
            .filter(|segment| !(self.merges_slashes && segment.is_empty()))
            .collect()
    }

    /// Returns the rank of a route that matches the host and the segments.
    fn rank(self, route: &Route, sent: &[String]) -> Option<impl Ord + use<>> {
        let own = Vec::from_iter(route.segments());
        let fits = |(own, sent): (&Option<&str>, &String)| match own {
            Some(own) => own == sent || self.ignores_case && own.eq_ignore_ascii_case(sent),
            None => self.has_empty_variables || !sent.is_empty(),
        };
        let has_length = own.len() == sent.len() || own.len() < sent.len() && !route.is_exact;
        if !has_length || !own.iter().zip(sent).all(fits) {
            return None;
        }
        let host = host_rank(route)?;
        Some((
            own.len(),
            Vec::from_iter(own.iter().map(Option::is_some)),
            host,
            route.is_exact,
        ))
    }

    fn route_for_get<'r>(self, requests: &'r Requests, sent: &[String]) -> Option<&'r Route> {
        let for_get = requests
            .routes
            .iter()
            .filter(|route| route.methods != ["PUT"]);
        let ranked = for_get
            .filter_map(|route| Some(((self.rank(route, sent)?, route.methods.len()), route)));
        Some(ranked.max_by(|one, other| one.0.cmp(&other.0))?.1)
    }

    /// Returns the matching routes within which no better one for `GET` matches. Their guards have no exception.
    fn innermost<'r>(self, requests: &'r Requests, sent: &[String]) -> Vec<&'r Route> {
        let rank = |route: &Route| Some((self.rank(route, sent)?, route.methods.len()));
        let all = requests.routes.iter();
        let matching = Vec::from_iter(all.filter_map(|route| Some((rank(route)?, route))));
        let has_no_exception = |(own, route): &&(_, &Route)| {
            let mut better = matching.iter().filter(|(its, _)| its > own);
            !better.any(|(_, other)| other.methods != ["PUT"] && is_within(other, route))
        };
        matching
            .iter()
            .filter(has_no_exception)
            .map(|(_, route)| *route)
            .collect()
    }
}

fn host_rank(route: &Route) -> Option<usize> {
    HOSTS.iter().position(|host| *host == route.hosts.concat())
}

/// Returns true if all requests of `inner` are below the host and the path of `outer`.
fn is_within(inner: &Route, outer: &Route) -> bool {
    let mut segments = inner.segments().zip(outer.segments());
    host_rank(inner) >= host_rank(outer)
        && segments.all(|(own, its)| own.is_some() || its.is_none())
}

/// Checks that no server reads a path of `taken` as one with another guard, or with another counter.
fn check_servers(requests: &Requests, taken: &Route, path: &str, counted: Option<&str>) {
    let mut seen = BTreeSet::new();
    for server in Server::all() {
        let sent = server.read(path);
        let habits = (
            server.ignores_case,
            server.has_empty_variables,
            server.removes_parameters,
        );
        if !seen.insert((sent.clone(), habits)) {
            continue;
        }
        let Some(meant) = server.route_for_get(requests, &sent) else {
            continue;
        };
        let case = || {
            format!(
                "{path} takes {}, and {} in {server:?}",
                taken.name, meant.name
            )
        };
        assert!(meant.service().is_some(), "{}", case());
        assert!(meant.auth.len() <= taken.auth.len(), "{}", case());
        assert!(meant.from.len() <= taken.from.len(), "{}", case());
        for route in server.innermost(requests, &sent) {
            let is_avoided = route.methods != ["PUT"] && route.has_stronger_guard_than(taken);
            assert!(!is_avoided, "{} is avoided: {}", route.name, case());
        }
        // A guard has kept the request from the limits of a more open route.
        if taken.has_stronger_guard_than(meant)
            && !meant.is_closed()
            && server.rank(taken, &sent).is_some()
        {
            continue;
        }
        // For other servers `a;p` is a value of its own, so it avoids no limit of `a`.
        if let Some(counted) =
            counted.filter(|_| server.removes_parameters && !meant.limits.is_empty())
        {
            assert_eq!(meant.limits, taken.limits, "{}", case());
            let [its, own] =
                [meant, taken].map(|route| route.variable_position("id").expect("a variable"));
            let value = sent[its]
                .split('%')
                .next()
                .map(|value| value.to_lowercase().into_bytes());
            assert_eq!(variable(counted, own), value, "{}", case());
        }
    }
}

fn paths(pieces: &'static [&'static str]) -> impl Strategy<Value = Vec<String>> {
    vec(
        vec(select(pieces), 1..5).prop_map(|pieces| pieces.concat()),
        30,
    )
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::with_cases(500) })]

    #[test]
    fn a_plain_path_takes_the_route_of_a_linear_search(file in files(), paths in paths(&["/a", "/B", "/z"])) {
        let requests = parse(&file, Scope::Fleet).unwrap();
        let table = Table::new(&requests);
        let server = Server::default();
        for path in paths {
            let sent = server.read(&path);
            let best = server.route_for_get(&requests, &sent);
            let rank = best.and_then(|best| server.rank(best, &sent));
            let passes = |better: &Route| requests.version.defaults().passes_methods_to_shorter_paths
                && best.is_some_and(|best| (&best.auth, &best.from) == (&better.auth, &better.from));
            let is_allowed = requests.routes.iter().filter(|route| server.rank(route, &sent) > rank).all(passes);
            let innermost = server.innermost(&requests, &sent);
            let is_kept = |wanted: &Route| server.rank(wanted, &sent).is_some() && innermost.iter().any(|route| {
                route.has_stronger_guard_than(wanted) && server.rank(route, &sent) < server.rank(wanted, &sent) && !is_within(wanted, route)
            });
            // The best route, or a better one for another method, may lose the request to a guard.
            let is_contested = requests.routes.iter().any(|route| server.rank(route, &sent) >= rank && is_kept(route));
            for path in [format!("{path}/"), path] {
                match table.find(&requests, HOST, "GET", &path).unwrap().0 {
                    Match::Route(index) if is_contested => {
                        let taken = &requests.routes[index];
                        prop_assert!(server.rank(taken, &sent).is_some() && !best.unwrap().is_stricter_than(taken), "{path}");
                        prop_assert!(!innermost.iter().any(|route| route.methods != ["PUT"] && route.has_stronger_guard_than(taken)), "{path}");
                    }
                    Match::MethodNotAllowed { .. } if is_contested => {}
                    Match::Route(index) => prop_assert!(is_allowed && best == Some(&requests.routes[index]), "{path}"),
                    Match::MethodNotAllowed { .. } => prop_assert!(!is_allowed, "{path}"),
                    other => prop_assert!(other == Match::NotFound && is_allowed && best.is_none(), "{path}"),
                }
            }
        }
    }

    #[test]
    fn no_spelling_avoids_a_guard_or_a_counter(file in files(), paths in paths(&PIECES)) {
        let requests = parse(&file, Scope::Fleet).unwrap();
        let table = Table::new(&requests);
        for path in paths {
            let Ok((Match::Route(index), normal)) = table.find(&requests, HOST, "GET", &path) else { continue };
            let taken = &requests.routes[index];
            if taken.service().is_none() {
                continue;
            }
            check_servers(&requests, taken, &normal, Some(&path));
            // After forward authentication the service gets the client's spelling.
            if normal != path && !is_misleading(&path) && !table.is_guarded_literally(&requests, HOST, "GET", &path, taken) {
                check_servers(&requests, taken, &path, None);
            }
        }
    }
}
