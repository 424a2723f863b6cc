//! The recipe that protects a login.

use futures::future::join_all;

use super::site::{OFFICE, Visitor, file};
use crate::gateway::support::{Backend, Gate, Reply, answer, in_one_window, request};

const WINDOW_S: u64 = 900;

/// Starts a service that responds to a wrong password with one status, and otherwise with another.
async fn service(failure: u16, success: u16) -> Backend {
    Backend::with(move |request| async move {
        answer(
            if request.body == "wrong" {
                failure
            } else {
                success
            },
            "",
        )
    })
    .await
}

async fn log_in(visitor: Visitor, password: &str) -> Reply {
    visitor.send(request("POST", "/login", &[], password)).await
}

/// Sends wrong passwords in parallel, and returns the number of those that are not limited.
async fn guesses(visitor: Visitor, count: usize) -> usize {
    let replies = join_all((0..count).map(|_| log_in(visitor, "wrong"))).await;
    replies.iter().filter(|reply| reply.status != 429).count()
}

#[tokio::test]
async fn an_address_has_ten_guesses_and_successful_logins_are_free() {
    for (failure, success, counted) in [(401, 200, "[401, 403]"), (200, 302, "[200]")] {
        in_one_window(WINDOW_S, async || {
            let backend = service(failure, success).await;
            let file = file("login.toml", &backend).replace("[401, 403]", counted);
            let gate = Gate::new(&file).start().await;
            let user = Visitor::new(gate.http, 1, 1);
            for _ in 0..40 {
                assert_eq!(log_in(user, "right").await.status, success);
            }
            let guesser = Visitor::new(gate.http, 2, 1);
            assert_eq!(guesses(guesser, 25).await, 10);
            let refused = log_in(guesser, "right").await;
            let seconds = refused.header("retry-after").unwrap();
            assert_eq!(
                refused.body,
                format!("Too many failed logins. Try again in {seconds} seconds.")
            );
            assert!(refused.header("strict-transport-security").is_some());
            assert_eq!(guesser.get("/login", &[]).await.status, success);
        })
        .await;
    }
}

#[tokio::test]
async fn a_network_has_thirty_guesses_and_the_office_is_exempt() {
    in_one_window(WINDOW_S, async || {
        let backend = service(401, 200).await;
        let gate = Gate::new(&file("login.toml", &backend)).start().await;
        for (host, expected) in [(1, 10), (2, 10), (3, 10), (4, 0)] {
            assert_eq!(
                guesses(Visitor::new(gate.http, 1, host), 10).await,
                expected
            );
        }
        let stranger = Visitor::new(gate.http, 2, 1);
        assert_eq!(guesses(stranger, 1).await, 1);
        assert_eq!(stranger.get("/admin/users", &[]).await.status, 403);
        let office = Visitor::new(gate.http, OFFICE, 1);
        assert_eq!(guesses(office, 40).await, 40);
        assert_eq!(office.get("/admin/users", &[]).await.status, 200);
    })
    .await;
}
