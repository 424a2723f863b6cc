//! The views of an endpoint that fails and cannot be ejected.

use weir_testkit::{Gate, GateLauncher, Ran, Shop, http};

use super::scene;

#[test]
fn explain_names_the_failure_of_an_only_endpoint_until_it_responds() {
    let shop = Shop::start();
    let gate = Gate::alone(&scene::requests_file(&shop), GateLauncher::trust_loopback);
    for (path, times, state) in [
        ("/stock", 0, "healthy"),
        ("/stock", 1, "failing: connection refused, still in use"),
        ("/orders/500", 4, "healthy"),
        ("/orders/500", 1, "failing: server errors, still in use"),
        ("/orders/404", 1, "healthy"),
    ] {
        for _ in 0..times {
            http::get(gate.proxy, path, "host: shop\r\n").unwrap();
        }
        Ran::of(&mut gate.weir(&["explain", "GET", &format!("http://shop{path}")]))
            .expect(0, &[&format!(": {state}, ")]);
    }
    let json = Ran::of(&mut gate.weir(&["explain", "GET", "http://shop/stock", "--json"])).json();
    assert_eq!(json["endpoints"][0]["standing"], "healthy", "{json}");
    assert_eq!(json["endpoints"][0]["failure"], "connection refused");
    Ran::of(&mut gate.weir(&["status"])).expect(0, &["WARNING", "is failing: connection refused"]);
}
