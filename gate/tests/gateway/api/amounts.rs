//! The limits that read `cost` and `tokens`.

use super::{
    client::{Redis, file},
    reload::reload_completely,
    start,
    tickets::ticket,
};

const WARNING: &str = "which no limit of its action reads";

#[tokio::test]
async fn credits_take_the_cost_of_a_call_without_tokens() {
    for unit in ["credits", "Units"] {
        let gate = start(&file(&[("all", &format!("quota = '100 {unit}/month'"))])).await;
        let mut redis = Redis::to(&gate).await;
        redis
            .expect(&[
                ("WEIR.TAKE send cost 50", "allowed 50 all"),
                ("WEIR.TAKE send", "allowed 49 all"),
                ("WEIR.TAKE send cost 50", "over_limit 49 all"),
                ("WEIR.TAKE send cost 50 tokens 9", "allowed 40 all"),
            ])
            .await;
        assert_eq!(gate.metric("weir_action_unread_amounts_total").await, 1.0);
    }
}

#[tokio::test]
async fn an_amount_that_no_limit_reads_is_counted_and_logged_once() {
    for (unit, field, unread) in [("tokens", "cost", 2.0), ("requests", "tokens", 3.0)] {
        let gate = start(&file(&[("all", &format!("quota = '100 {unit}/month'"))])).await;
        let mut redis = Redis::to(&gate).await;
        let ticket = ticket(&mut redis, &format!("hold 1h {field} 50")).await;
        redis
            .expect(&[
                (&format!("WEIR.TAKE send {field} 50"), "allowed 98 all"),
                (&format!("WEIR.SETTLE {ticket} tokens 5"), "allowed -1"),
            ])
            .await;
        let series =
            format!("weir_action_unread_amounts_total{{action=\"send\",field=\"{field}\"}}");
        assert_eq!(gate.metric(&series).await, unread);
        gate.logs(WARNING).await;
        assert_eq!(gate.log().matches(WARNING).count(), 1);
    }
}

#[tokio::test]
async fn a_settlement_corrects_the_limits_that_read_its_amounts() {
    for (amounts, left) in [("cost 7", [99, 93, 93]), ("cost 30 tokens 5", [95, 95, 70])] {
        let gate = start(&file(&[
            ("a", "quota = '100 tokens/month'"),
            ("b", "quota = '100 credits/month'"),
            ("c", "quota = '100 requests/month'"),
        ]))
        .await;
        let mut redis = Redis::to(&gate).await;
        let ticket = ticket(&mut redis, "hold 1h cost 20").await;
        reload_completely(&gate).await;
        redis
            .expect(&[(&format!("WEIR.SETTLE {ticket} {amounts}"), "allowed -1")])
            .await;
        let reply = redis.call("WEIR.PEEK send with_limits 1").await;
        assert_eq!([0, 1, 2].map(|limit| reply[6][limit][2].clone()), left);
    }
}
