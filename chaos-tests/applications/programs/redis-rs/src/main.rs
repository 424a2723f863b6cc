//! Makes the three calls of the manual's examples with redis-rs: `redis-rs-client plain|pooled`.

#![forbid(unsafe_code)]

use std::{env, error::Error};

use deadpool_redis::{Config, Runtime};

const URL: &str = "redis://127.0.0.1:9603";

fn main() -> Result<(), Box<dyn Error>> {
    let mode = env::args().nth(1).ok_or("expected plain or pooled")?;
    let mut take = redis::cmd("WEIR.TAKE");
    take.arg(&["send-sms", "phone", &mode]);
    if mode == "pooled" {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        return runtime.enable_all().build()?.block_on(pooled(&take));
    }
    let mut connection = redis::Client::open(URL)?.get_connection()?;
    for _ in 0..3 {
        print(take.query(&mut connection)?);
    }
    Ok(())
}

/// Takes the connection from a pool for each call. The pool checks it each time.
async fn pooled(take: &redis::Cmd) -> Result<(), Box<dyn Error>> {
    let pool = Config::from_url(URL).create_pool(Some(Runtime::Tokio1))?;
    for _ in 0..3 {
        print(take.query_async(&mut pool.get().await?).await?);
    }
    Ok(())
}

fn print((allowed, remaining, _, limit, ..): (bool, i64, i64, String, String, String)) {
    if allowed {
        println!("allowed, {remaining} left");
    } else {
        println!("refused by {limit}");
    }
}
