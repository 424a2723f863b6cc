//! Gates and request limits in `weir status`, `weir nodes` and `weir limits`.

use serde_json::Value;
use weir_testkit::{Node, Options, ZooKeeperServer, wait_until};

use super::support::{Answers as _, Client, document, gate_beside, service, weir, with_file};

const LIMIT: &str = "[[limit]]\nname = \"few\"\nroutes = [\"closed\"]\nper = [\"address\"]\n\
                     rate = \"1 requests/day\"\nburst = \"3 requests\"";

fn sum(rows: &Value, pointer: &str) -> f64 {
    let rows = rows.as_array().unwrap().iter();
    rows.filter_map(|row| row.pointer(pointer)?.as_f64()).sum()
}

#[test]
fn a_node_without_a_gate_shows_the_sums_of_all_gates() {
    let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let [first, second, third] = Node::fleet(&zookeeper.connect_string());
    let status = || weir(&third, "status --json").json();
    assert_eq!(status()["gates"], Value::Array(Vec::new()));
    with_file(&third, "apply -", &(document(service(), "mark") + LIMIT)).text();
    let mut gates = [&first, &second].map(gate_beside);
    wait_until("two gates are ready and share all partitions", || {
        let gates = &status()["gates"];
        let is_ready =
            |index: usize| gates[index]["version"] == 1 && gates[index]["problem"].is_null();
        is_ready(0) && is_ready(1) && sum(gates, "/partitions") == 256.0
    });
    for gate in gates.iter().cycle().take(8) {
        let mut client = Client::connect(gate.proxy).unwrap();
        client.get("/closed", "wrong").unwrap();
    }
    // A gate that replies late is left out of the sums.
    wait_until("the sums have all requests", || {
        let limits = &weir(&third, "limits --json").json()["request_limits"];
        let [admitted, refused] = ["/admitted/total", "/refused/total"].map(|key| sum(limits, key));
        admitted + refused == 8.0 && refused > 0.0
    });
    wait_until("the rate of forwarded requests shows", || {
        gates[0].answers("/open", "", "200 mark");
        let nodes = weir(&third, "nodes --json").json();
        sum(&nodes["gates"], "/forwarded/rate") > 0.0
    });
    for (command, parts) in [
        ("status", &["PARTITIONS", "ready", "1 requests/day"][..]),
        ("nodes", &["PARTITIONS"]),
        ("limits", &["no packet limits", "few", "elastic"]),
    ] {
        wait_until(&format!("`weir {command}` shows {parts:?}"), || {
            let text = weir(&third, command).text();
            parts.iter().all(|part| text.contains(part))
        });
    }
    // Without a copy of its counters, the host of a killed gate would stay in the list as awaited.
    wait_until("all partitions have a backup", || {
        sum(&status()["gates"], "/backups") == 256.0
    });
    gates[1].process.kill();
    wait_until("one gate has all partitions", || {
        let gates = &status()["gates"];
        gates[0]["partitions"] == 256 && gates[1].is_null()
    });
}
