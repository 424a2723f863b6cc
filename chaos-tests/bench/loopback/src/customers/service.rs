//! A stand-in for a language model, which keeps its own sums.

use std::{
    collections::BTreeMap,
    io::{self, BufRead as _, BufReader, Write as _},
    net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream},
    sync::{Arc, Mutex},
    thread,
};

/// The requests and the tokens for each value of the header `x-customer`.
type Sums = Mutex<BTreeMap<String, [u64; 2]>>;

/// The service, which runs until the program ends.
pub(super) struct Service {
    pub(super) address: SocketAddr,
    sums: Arc<Sums>,
}

impl Service {
    pub(super) fn start() -> Self {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port");
        let service = Self {
            address: listener.local_addr().expect("a port"),
            sums: Arc::default(),
        };
        let sums = service.sums.clone();
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let sums = sums.clone();
                thread::spawn(move || serve(&stream, &sums));
            }
        });
        service
    }

    /// Returns the requests and the tokens that a customer has been served.
    pub(super) fn served(&self, customer: &str) -> [u64; 2] {
        self.sums
            .lock()
            .expect("no thread panics")
            .get(customer)
            .copied()
            .unwrap_or_default()
    }
}

fn serve(mut stream: &TcpStream, sums: &Sums) -> io::Result<()> {
    let mut customer = String::new();
    for line in BufReader::new(stream).lines() {
        let line = line?;
        if let Some(name) = line.strip_prefix("x-customer: ") {
            name.clone_into(&mut customer);
        } else if line.is_empty() {
            let tokens = fastrand::u64(10..4_000);
            let add =
                |[requests, sum]: &mut [u64; 2]| (*requests, *sum) = (*requests + 1, *sum + tokens);
            add(sums
                .lock()
                .expect("no thread panics")
                .entry(customer.clone())
                .or_default());
            let body = format!(
                r#"{{"usage":{{"prompt_tokens":9,"completion_tokens":{}}}}}"#,
                tokens - 9
            );
            let head = "HTTP/1.1 200 OK\r\ncontent-type: application/json\r\ncontent-length";
            stream.write_all(format!("{head}: {}\r\n\r\n{body}", body.len()).as_bytes())?;
        }
    }
    Ok(())
}
