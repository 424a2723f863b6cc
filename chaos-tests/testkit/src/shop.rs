//! A service that fails a known part of its requests, and counts them.

use std::{
    io::{self, BufRead as _, BufReader, Write as _},
    net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    thread,
    time::Duration,
};

/// One in this many orders fails.
const FAILS_ONE_IN: u64 = 25;

/// A service on loopback, which lasts as long as the process.
///
/// `/orders` takes [`Shop::ORDER_TIME`], and responds with 500 to 4 % of its requests. Other paths end with the status
/// that they want, or get 200. The body repeats the header `x-checkout`, and the checkout `broken` fails.
#[derive(Debug)]
pub struct Shop {
    address: SocketAddr,
    orders: Arc<AtomicU64>,
}

impl Shop {
    /// The time that an order takes at least.
    pub const ORDER_TIME: Duration = Duration::from_millis(20);

    /// Starts the service.
    pub fn start() -> Self {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port");
        let shop = Self {
            address: listener.local_addr().expect("an address"),
            orders: Arc::default(),
        };
        let orders = shop.orders.clone();
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let orders = orders.clone();
                thread::spawn(move || serve(&stream, &orders));
            }
        });
        shop
    }

    /// Returns a requests file with the service `shop`, and its routes `orders` and `search`.
    pub fn requests_file(&self) -> String {
        let route =
            |name| format!("[[route]]\nname = '{name}'\npath = '/{name}'\nservice = 'shop'\n");
        format!(
            "version = 2\n[[service]]\nname = 'shop'\nendpoints = ['http://{}']\nthrottle = 'off'\n{}{}",
            self.address,
            route("orders"),
            route("search")
        )
    }

    /// Returns that file with the flag `checkout`, and a route `cart` that sends it in `x-checkout`.
    pub fn requests_file_with_flag(&self) -> String {
        self.requests_file()
            + "[[route]]\nname = 'cart'\npath = '/cart'\nservice = 'shop'\n\
               request_headers.set.x-checkout = '{flag:checkout}'\n\
               [[flag]]\nname = 'checkout'\nvalue = 'classic'\n"
    }

    /// Returns the numbers of orders that have succeeded, and that have failed.
    pub fn orders(&self) -> [u64; 2] {
        let all = self.orders.load(Relaxed);
        [all - all / FAILS_ONE_IN, all / FAILS_ONE_IN]
    }
}

fn serve(mut stream: &TcpStream, orders: &AtomicU64) -> io::Result<()> {
    let mut lines = BufReader::new(stream).lines().map_while(Result::ok);
    while let Some(first) = lines.next() {
        let headers = lines.by_ref().take_while(|line| !line.is_empty());
        let checkout = String::from_iter(
            headers.filter_map(|line| Some(line.strip_prefix("x-checkout: ")?.to_owned())),
        );
        let status: u16 = match first.split(' ').nth(1).unwrap_or_default() {
            _ if checkout == "broken" => 500,
            "/orders" => {
                thread::sleep(Shop::ORDER_TIME);
                if (orders.fetch_add(1, Relaxed) + 1).is_multiple_of(FAILS_ONE_IN) {
                    500
                } else {
                    200
                }
            }
            path => path
                .rsplit('/')
                .next()
                .and_then(|last| last.parse().ok())
                .unwrap_or(200),
        };
        stream.write_all(
            format!(
                "HTTP/1.1 {status} -\r\ncontent-length: {}\r\n\r\n{checkout}",
                checkout.len()
            )
            .as_bytes(),
        )?;
    }
    Ok(())
}
