//! Prompts against a strict quota of tokens.

use futures::future::join_all;

use super::{hosts::EchoFleet, strict::left};
use crate::gateway::support::Raw;

#[tokio::test(flavor = "multi_thread")]
async fn one_of_many_parallel_prompts_passes_a_smaller_quota() {
    const LIMIT: &str = "timeout = '5min'\n[[limit]]\nname = 'tokens'\nquota = '90k tokens/month'\n\
                         cost = 'model-tokens'\npromise = 'strict'";
    const HEAD: &str =
        "POST / HTTP/1.1\r\nhost: a\r\ncontent-length: 400000\r\nexpect: 100-continue\r\n\r\n";
    let fleet = EchoFleet::<2>::start(LIMIT, |gate| gate).await;
    // Less than the whole quota is left from here on.
    left(&fleet.gates[0]).await;
    let prompts = fleet.gates.iter().cycle().take(20).map(async |gate| {
        let mut client = Raw::send(gate.http, HEAD).await;
        (client.reply().await.unwrap().status, client)
    });
    let (statuses, _open): (Vec<_>, Vec<_>) = join_all(prompts).await.into_iter().unzip();
    let admitted = statuses.iter().filter(|&&status| status == 100).count();
    // An owner that responds too late on a busy machine causes 503.
    assert!(
        admitted == 1 || (admitted == 0 && statuses.contains(&503)),
        "{statuses:?}"
    );
}
