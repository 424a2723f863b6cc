//! `only` and `except` of limits, and `from` of routes.

use super::{
    limits::bucket,
    site::{CLIENT, Site, route},
};

#[tokio::test]
async fn a_limit_needs_all_of_only_and_none_of_except() {
    let limit = "[[limit]]\nname = 'bots'\nquota = '0 requests/day'\n\
        only = { from = ['192.0.2.0/24', '2001:db8::/32'], methods = ['GET', 'POST'], headers.user-agent = ['bot', 'Spider'] }\n\
        except = { from = '192.0.2.128/25', methods = 'HEAD', routes = 'open', headers = { a = 'yes', b-c = 'yes' } }";
    let site = Site::start(&(route("open", "/open", "") + limit)).await;
    let bot = ("user-agent", "A-SPIDER/1");
    for (client, line, headers, applies) in [
        (CLIENT, "GET /", &[bot][..], true),
        ("::ffff:192.0.2.1", "post /", &[bot], true),
        ("2001:db8::1", "GET /", &[("user-agent", "curl"), bot], true),
        (CLIENT, "GET /", &[bot, ("a", "no"), ("b_c", "yes")], true),
        (CLIENT, "GET /", &[("user-agent", "curl")], false),
        (CLIENT, "GET /", &[("user_agent", "bot")], true),
        (CLIENT, "GET /", &[], false),
        (CLIENT, "PUT /", &[bot], false),
        ("198.51.100.1", "GET /", &[bot], false),
        ("192.0.2.200", "GET /", &[bot], false),
        (CLIENT, "HEAD /", &[bot], false),
        (CLIENT, "GET /open", &[bot], false),
        (CLIENT, "GET /", &[bot, ("b-c", "oh yes")], false),
    ] {
        for reply in [
            site.send(client, line, headers).await,
            site.ask(client, line, headers).await,
        ] {
            assert_eq!(
                reply.status,
                if applies { 429 } else { 200 },
                "{client} {line} {headers:?}"
            );
            assert_eq!(reply.header("ratelimit").is_some(), applies);
        }
    }
}

#[tokio::test]
async fn a_route_refuses_other_clients_after_the_address_limits() {
    let from = "from = '192.0.2.0/24'";
    let limit = bucket("address", "per = 'address'\nroutes = 'all'", 2);
    let site = Site::start(&format!("{from}\n{}{limit}", route("free", "/free", from))).await;
    let outsider = "198.51.100.1";
    assert_eq!(site.ask(outsider, "GET /", &[]).await.status, 403);
    for (client, line, status, reason) in [
        (outsider, "GET /", 403, Some("address_not_allowed")),
        (outsider, "GET /", 429, Some("over_limit")),
        (outsider, "GET /free", 403, Some("address_not_allowed")),
        (CLIENT, "GET /", 200, None),
    ] {
        let reply = site.send(client, line, &[]).await;
        assert_eq!(
            (reply.status, site.logged(&reply).await["reason"].as_str()),
            (status, reason)
        );
    }
}
