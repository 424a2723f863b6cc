//! Requests of customers with a strict quota, and the service that counts those which the gates admit.

use std::{
    collections::BTreeMap,
    io::{self, BufRead as _, BufReader, Read as _, Write as _},
    net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream},
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    thread::{self, JoinHandle},
    time::Duration,
};

use anyhow::{Context as _, Result};

use crate::{
    clock,
    fleet::{Plan, plan::GATE_PORT},
    interrupt::Flag,
    namespace::Namespace,
    series::Bin,
};

/// Port of the service.
pub(crate) const SERVICE_PORT: u16 = 9000;
/// Timeout for a response. A strict limit waits for its owner for a second.
const TIMEOUT: Duration = Duration::from_secs(3);
/// Pause between two requests to one gate.
const PAUSE: Duration = Duration::from_millis(125);
/// Pause between two checks for new connections.
const POLL_PAUSE: Duration = Duration::from_millis(2);

/// Returns a requests file with one route, and a strict quota for each customer.
pub(crate) fn requests_file(service: Ipv4Addr, quota: u64) -> String {
    format!(
        "version = 1\n\n[[service]]\nname = \"counter\"\nendpoints = [\"http://{service}:{SERVICE_PORT}\"]\n\n\
         [[route]]\nname = \"all\"\npath = \"/\"\nservice = \"counter\"\nauth = []\n\n\
         [[limit]]\nname = \"monthly\"\nper = [\"customer\"]\nquota = \"{quota} requests/month\"\n\
         promise = \"strict\"\n"
    )
}

/// Sends a customer's request to a gate from the current namespace. Returns the status of the response.
pub(crate) fn request(gate: Ipv4Addr, customer: u16) -> io::Result<u16> {
    request_to((gate, GATE_PORT).into(), customer)
}

/// Like [`request`], to a gate with any port.
pub(crate) fn request_to(gate: SocketAddr, customer: u16) -> io::Result<u16> {
    let [high, low] = customer.to_be_bytes();
    let header = format!("x-forwarded-for: 198.19.{high}.{low}\r\n");
    fetch(gate, &format!("/{customer}"), &header)
}

/// Requests a path with further lines of headers, and returns the status of the response.
pub(crate) fn fetch(gate: SocketAddr, path: &str, headers: &str) -> io::Result<u16> {
    let mut stream = TcpStream::connect_timeout(&gate, TIMEOUT)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    let head = format!("GET {path} HTTP/1.1\r\nhost: gate\r\n{headers}connection: close\r\n\r\n");
    stream.write_all(head.as_bytes())?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    let status = response
        .split(' ')
        .nth(1)
        .and_then(|code| code.parse().ok());
    status.ok_or_else(|| io::ErrorKind::UnexpectedEof.into())
}

/// A thread that ends when this is dropped.
#[derive(Debug)]
pub(crate) struct Worker {
    stop: Flag,
    thread: Option<JoinHandle<()>>,
}

impl Worker {
    /// Calls `step` again and again inside a namespace, with a pause after each call.
    pub(crate) fn start(
        namespace: Namespace,
        pause: Duration,
        mut step: impl FnMut() + Send + 'static,
    ) -> Self {
        let stop = Flag::default();
        let stopped = stop.clone();
        let thread = thread::spawn(move || {
            namespace.enter().expect("the fleet's namespaces exist");
            while !stopped.is_raised() {
                step();
                thread::sleep(pause);
            }
        });
        Self {
            stop,
            thread: Some(thread),
        }
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        self.stop.raise();
        // A panic of the thread was already printed.
        let _ended = self.thread.take().map(JoinHandle::join);
    }
}

/// Numbers of requests, by customer or by status.
#[derive(Clone, Debug, Default)]
struct Counts(Arc<Mutex<BTreeMap<u16, u64>>>);

impl Counts {
    fn add(&self, key: u16) {
        let mut counts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        *counts.entry(key).or_default() += 1;
    }

    fn read(&self) -> BTreeMap<u16, u64> {
        self.0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }
}

/// The service behind the gates.
#[derive(Debug)]
pub(crate) struct Service {
    served: Counts,
    _worker: Worker,
}

impl Service {
    /// Starts the service at an address of a namespace.
    pub(crate) fn at(namespace: Namespace, address: Ipv4Addr) -> Result<Self> {
        let served = Counts::default();
        let counts = served.clone();
        let worker = listen(namespace, address, move |path| {
            if let Ok(customer) = path.parse() {
                counts.add(customer);
            }
        })?;
        Ok(Self {
            served,
            _worker: worker,
        })
    }

    /// Returns the number of requests that have arrived for a customer.
    pub(crate) fn served(&self, customer: u16) -> u64 {
        self.served.read().get(&customer).copied().unwrap_or(0)
    }
}

/// Starts a service that passes the path of each request to `record`, without its first slash.
pub(crate) fn listen(
    namespace: Namespace,
    address: Ipv4Addr,
    record: impl Fn(&str) + Clone + Send + 'static,
) -> Result<Worker> {
    let listener = namespace.inside(|| TcpListener::bind((address, SERVICE_PORT)))?;
    let listener = listener.context("the service cannot listen")?;
    listener.set_nonblocking(true)?;
    Ok(Worker::start(namespace, POLL_PAUSE, move || {
        while let Ok((stream, _)) = listener.accept() {
            let record = record.clone();
            // This fails if the gate was killed.
            thread::spawn(move || serve(&stream, record));
        }
    }))
}

fn serve(mut stream: &TcpStream, record: impl Fn(&str)) -> io::Result<()> {
    stream.set_read_timeout(Some(TIMEOUT))?;
    let lines = BufReader::new(stream).lines();
    let head = lines.take_while(|line| !line.as_ref().is_ok_and(String::is_empty));
    let head: Vec<String> = head.collect::<io::Result<_>>()?;
    let path = head.first().and_then(|line| line.split(' ').nth(1));
    if let Some(path) = path.and_then(|path| path.strip_prefix('/')) {
        record(path);
    }
    stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\nconnection: close\r\n\r\n")
}

/// Steady requests of some customers to every gate.
#[derive(Debug)]
pub(crate) struct RequestLoad {
    statuses: Counts,
    /// The time of the latest request that a gate could not decide.
    last_failure: Arc<AtomicU64>,
    workers: Vec<Worker>,
}

impl RequestLoad {
    pub(crate) fn start(plan: &Plan, customers: &[u16]) -> Self {
        let statuses = Counts::default();
        let last_failure = Arc::<AtomicU64>::default();
        let workers = plan.hosts.iter().enumerate().map(|(host, site)| {
            let (gate, statuses) = (site.v4(), statuses.clone());
            let last_failure = last_failure.clone();
            let mut customers = Vec::from(customers).into_iter().cycle().skip(host);
            Worker::start(plan.clients[0].namespace.clone(), PAUSE, move || {
                let customer = customers.next().expect("there are customers");
                let sent = clock::this_bin();
                // A host that is away gives no response.
                if let Ok(status) = request(gate, customer) {
                    statuses.add(status);
                    if ![200, 429].contains(&status) {
                        last_failure.fetch_max(sent, Ordering::Relaxed);
                    }
                }
            })
        });
        Self {
            workers: workers.collect(),
            statuses,
            last_failure,
        }
    }

    /// Ends the requests, and returns the number of responses with each status, and the time of the last failure.
    pub(crate) fn finish(self) -> (BTreeMap<u16, u64>, Bin) {
        drop(self.workers);
        (
            self.statuses.read(),
            self.last_failure.load(Ordering::Relaxed),
        )
    }
}
