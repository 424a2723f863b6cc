//! The limits that read `cost` and `tokens`.

use super::{
    client::{Redis, file},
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
