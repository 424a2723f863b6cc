//! `weir key import` and `weir customer import`, on a gate alone and in a fleet.

use std::{fs, ops::Range};

use serde_json::json;
use tokio::runtime::Runtime;
use tonic::Code;
use weir_proto::admin::v1::{self, requests_client::RequestsClient};
use weir_testkit::{Gate, Node, Options, Ran, Znodes, ZooKeeperServer};

use super::{
    actions::ask,
    key_table::{MAX_SINGLE_KEYS, store_single_keys},
    overrides::file,
    plans::channel,
    support::{Answers as _, customers, gate_alone, gate_beside, lone_node, weir, with_file},
};

/// Keys in the forms of other products.
const KEYS: [&str; 6] = [
    "sk_test_of-another-gateway",
    "3F2504E0-4F89-11D3-9A0C-0305E82C3301",
    "+ab/cd0123456789ABCDEFg==",
    "000123456789012345678901234567",
    "eyJhbGciOiJIUzI1NiJ9.e30.c2lnbmF0dXJl",
    "#id:se%20cr,et\\0123456789",
];

pub(super) fn numbered_keys(numbers: Range<usize>) -> String {
    let rows = numbers.map(|number| format!("partners,c{number},key-{number}\n"));
    format!("auth,customer,key\n{}", String::from_iter(rows))
}

/// Imports keys. `run` takes the words of a command, and the text of the file `-` in them.
fn import_keys(gate: &Gate, run: impl Fn(&str, &str) -> Ran) {
    let rows = KEYS
        .map(|key| format!("partners;acme;{key};gold;;17.03.2131\r\n"))
        .concat();
    let good = format!(
        "\u{feff}Our keys;;\r\n\r\nAuth;Customer;Key;Plan;Scopes;Expires\r\n{rows};;;;;\r\n\
         partners;trial;key-of-trial;default;a, b;90day\r\npartners;gone;key-of-gone;;;2020-01-01\r\n"
    );
    let key = KEYS[0];
    for (row, cause) in [
        ("partners;acme;".to_owned(), "the row has no `key`"),
        ("partners;acme;NULL".to_owned(), "the row has no `key`"),
        (format!("partners;acme;Bearer {key}"), "`key` is not a word"),
        (
            "partners;acme;sk_live_****abcd".to_owned(),
            "`key` is masked",
        ),
        ("partners;acme;sk-...abcd".to_owned(), "`key` is masked"),
        ("partners;NULL;new".to_owned(), "the row has no `customer`"),
        (format!("{key};acme;partners"), "`auth` names no"),
        (
            format!("partners;acme;gold;{key}"),
            "no limit has this `plan`",
        ),
        (format!("partners;a,{key};new"), "`customer` is not a name"),
        (format!("partners;other;{key}"), "an earlier row"),
        (
            "partners;acme;new;;;01/02/2131".to_owned(),
            "`expires` is ambiguous",
        ),
    ] {
        let ran = run("key import - --json", &format!("{good}{row}"));
        assert!(!ran.printed().contains(key), "{row}");
        ran.expect(1, &["\"ok\":false", &format!("line 13: {cause}")]);
    }
    let mixed = "partners;acme;new;gould\npartners;acme;\n".repeat(11);
    run("key import -", &format!("{good}{mixed}")).expect(
        1,
        &[
            "22 errors\n  line 13: no limit",
            "line 32: the row has no `key`\n  and 2 more",
        ],
    );
    for text in ["customer,key\na,b", r#"{"customer":"a","key":"b"}"#] {
        run("key import -", text).fails_with("`auth`; add it, with the name of an [[auth]]");
    }
    run("key import - --dry-run", &good).expect(0, &["would import 8 API keys"]);
    run("key list", "").expect(0, &["no API keys yet"]);

    run("key import -", &good).expect(0, &["imported 8 API keys", "expired already"]);
    KEYS.iter()
        .for_each(|key| gate.answers("/closed", key, "200 plan:gold"));
    gate.answers("/closed", "key-of-trial", "200 plan:");
    gate.answers("/closed", "key-of-gone", "401");
    let stored = run("key list --json", "").json();
    assert_eq!(stored["keys"][0]["expires_at_seconds"], 5_087_145_600_u64);
    assert_eq!(stored["keys"][7]["scopes"], json!(["a", "b"]));
    let created = stored["keys"][7]["created_at_seconds"].as_u64().unwrap();
    weir_testkit::wait_until("a duration gives another end", || {
        weir_system::unix_time().as_secs() > created
    });
    run("key import -", &good).expect(0, &["imported 0 API keys; 8 unchanged"]);
    let other = json!({ "auth": "partners", "customer": "acme", "key": key });
    run("key import -", &other.to_string()).fails_with("stored already, and differs in `plan`");
    assert_eq!(run("key list --json", "").json(), stored);

    let revoked = run("key revoke partners trial --json", "").json();
    let id = revoked["revoked"][0]["id"].as_str().unwrap();
    let named = format!("line 11 is skipped, since its key {id} was revoked; --revive");
    run("key import -", &good).expect(0, &["imported 0 API keys; 7 unchanged; 1 skipped", &named]);
    gate.answers("/closed", "key-of-trial", "401");
    let skipped = run("key import - --dry-run --json", &good).json();
    assert_eq!(
        json!([skipped["skipped"], skipped["skipped_lines"]]),
        json!([1, [11]])
    );
    run("key import - --revive", &good).expect(0, &["imported 1 API key; 7 unchanged\n"]);
    gate.answers("/closed", "key-of-trial", "200 plan:");
    run("key import -", &good).expect(0, &["imported 0 API keys; 8 unchanged\n"]);
}

/// Imports overrides for the customers of [`import_keys`].
fn import_overrides(gate: &Gate, run: impl Fn(&str, &str) -> Ran) {
    let good = "customer,plan,month_starts,suspended,limit,quota,rate,ends_at_ms\n\
        partners/acme,default,17,FALSE\npartners/acme,,,,exports,9 requests/month,,2131-03-17\n\
        partners/trial,,,TRUE\npartners/gone,gold,,,,,,1600000000000\n";
    for (row, cause) in [
        ("partners/new,gould", "unknown plan"),
        ("partners/new,,32", "\"month_starts\" is a day"),
        (
            "partners/new,,,,exports,,9 requests/month",
            "limit \"exports\" has `quota`",
        ),
        ("partners/new,,,false", "the row sets nothing"),
        ("partners/acme,gold", "an earlier row"),
    ] {
        run("customer import -", &format!("{good}{row}")).fails_with(&format!("line 6: {cause}"));
    }
    run("customer import -", "customer,plan\na,gould\nb,\nNULL,gold")
        .expect(1, &["3 errors", "The plan `default` selects"]);
    run("customer import - --dry-run", good).expect(0, &["would import 4 overrides"]);
    run("customer list", "").expect(0, &["no overrides"]);

    run("customer import -", good).expect(0, &["imported 4 overrides", "ended already"]);
    gate.answers("/closed", KEYS[0], "200 plan:");
    gate.answers("/closed", "key-of-trial", "403");
    run("customer list", "").expect(0, &["months from day 17", "exports = 9 requests/month"]);
    run("customer import -", good).expect(0, &["imported 0 overrides; 5 unchanged"]);
    let lines = r#"{"customer":"partners/acme","plan":"gold","author":"root@edge-1"}
        {"customer":"partners/Trial","limit":"exports","unlimited":true}"#;
    run("customer import -", lines).expect(
        0,
        &[
            "2 overrides, replacing 1",
            "did you mean \"partners/trial\"?",
        ],
    );
    gate.answers("/closed", KEYS[0], "200 plan:gold");
}

#[test]
fn a_gate_alone_gets_all_rows_of_an_import_or_none() {
    let gate = gate_alone(&file());
    let run = |words: &str, text: &str| {
        fs::write(gate.path("rows"), text).unwrap();
        ask(
            &gate,
            &format!("{words} --file edge.toml").replace(" - ", " rows "),
        )
    };
    import_keys(&gate, run);
    import_overrides(&gate, run);
    ask(&gate, "customer import edge.customers --file edge.toml")
        .expect(0, &["0 overrides; 5 unchanged"]);
    ask(&gate, "customer import edge.customers").fails_with("add --file");
    run("key import -", &numbered_keys(0..99_993))
        .fails_with("nothing was imported: there would be 100001 API keys");
}

#[test]
fn a_fleet_gets_all_rows_of_an_import_or_none() {
    let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let [first, second] = Node::fleet(&zookeeper.connect_string());
    let run = |words: &str, text: &str| with_file(&first, words, text);
    run("apply -", &file()).text();
    let gate = gate_beside(&second);
    import_keys(&gate, run);
    import_overrides(&gate, run);

    let names = (0..).map(|number| format!("c{number}"));
    let of_one_shard =
        names.filter(|name| weir_model::requests::Override::shard_of(name.as_bytes()) == 0);
    let rows = String::from_iter(of_one_shard.take(1_025).map(|name| name + ",gold\n"));
    run("customer import -", &format!("customer,plan\n{rows}")).fails_with("nothing was imported");
    assert_eq!(customers(&first).len(), 8);
}

#[test]
fn the_same_command_finishes_an_interrupted_import() {
    let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let node = lone_node(&zookeeper, "");
    with_file(&node, "apply -", &file()).text();
    let znodes = Znodes::connect(&zookeeper.connect_string());
    store_single_keys(&znodes, &numbered_keys(0..100));
    // ZooKeeper refuses to delete a znode with a child, so the move into the table fails in its last transaction.
    let last = znodes
        .children("/api-keys")
        .into_iter()
        .max_by_key(|id| weir_model::requests::ApiKey::shard_of_id(id));
    let obstacle = format!("/api-keys/{}/child", last.unwrap());
    znodes.create(&[(&obstacle, "")]);
    let count = MAX_SINGLE_KEYS + 1;
    let import = || {
        with_file(
            &node,
            "key import - --timeout 60s",
            &numbered_keys(0..count),
        )
    };
    import().fails_with("the same command finishes it");
    assert!((101..count).contains(&customers(&node).len()));

    znodes.delete(&[&obstacle]);
    import().text();
    assert_eq!(customers(&node).len(), count);
    let gate = gate_beside(&node);
    for number in (0..count).step_by(100) {
        gate.answers("/closed", &format!("key-{number}"), "200 plan:");
    }

    let runtime = Runtime::new().unwrap();
    let mut client = RequestsClient::new(channel(&runtime, &node.path("node.sock")));
    let first_part = v1::ImportRequest {
        total: 2,
        overrides: vec![v1::ImportedOverride::default()],
        ..v1::ImportRequest::default()
    };
    let status = runtime
        .block_on(client.import(tokio_stream::iter([first_part])))
        .unwrap_err();
    assert_eq!(status.code(), Code::InvalidArgument);
    weir(&node, "customer list").expect(0, &["no overrides"]);
}

#[test]
fn an_export_of_a_database_activates_only_its_live_keys() {
    let gate = gate_alone(&file());
    let import = |text: &str| {
        fs::write(gate.path("rows"), format!("auth,customer,key,{text}")).unwrap();
        ask(&gate, "key import rows --file edge.toml")
    };
    for (columns, live, ended) in [
        ("revoked", "FALSE", "t"),
        ("revoked_at,Revoked By", "NULL,", ",ada"),
        ("deletedAt", "0000-00-00 00:00:00", "2020-01-01"),
        ("is_disabled", "0", "1"),
        ("expired", "no", "yes"),
        ("active", "Y", "false"),
        ("note,enabled", "a,true", "a"),
        ("Key Status", "Active", "revoked"),
        ("status", "", "pending"),
    ] {
        let good = format!("{columns}\npartners,acme,live-key,{live}\n");
        import(&format!("{good}partners,acme,ended-key,{ended}"))
            .fails_with("1 error\n  line 3: a column like");
        import(&good).text();
    }
    import(
        "scopes,exp\npartners,b,key-b,NULL,1600000000\npartners,c,key-c,\"{read,write}\"\n\
        partners,d,key-d,\"[\"\"read\"\"]\"\npartners,e,key-e,{},5000000000",
    )
    .text();
    gate.answers("/closed", "key-e", "200 plan:");
    gate.answers("/closed", "live-key", "200 plan:");
    gate.answers("/closed", "ended-key", "401");
    gate.answers("/closed", "key-b", "401");
    let stored = ask(&gate, "key list --json --file edge.toml").json();
    let scopes = [1, 2, 3, 4].map(|position| &stored["keys"][position]["scopes"]);
    assert_eq!(json!(scopes), json!([[], ["read", "write"], ["read"], []]));
}

#[test]
fn revoked_keys_outlast_a_loss_of_zookeeper_and_are_in_backups() {
    let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let mut node = lone_node(&zookeeper, "");
    let znodes = Znodes::connect(&zookeeper.connect_string());
    let keys = numbered_keys(0..3);
    let import =
        |node: &Node| with_file(node, "key import - --json", &keys).json()["skipped_lines"].take();
    with_file(&node, "apply -", &file()).text();
    assert_eq!(import(&node), json!([]));
    weir(&node, "key revoke partners c0").text();
    let backup = node.path("backup").display().to_string();
    weir(&node, &format!("backup {backup}")).text();
    let (copy, stored) = (
        node.path("state/revoked-keys"),
        znodes.read("/revoked-keys"),
    );
    weir_testkit::wait_until("the node has saved the id", || {
        fs::read(&copy).ok() == stored
    });

    node.kill();
    znodes.delete(&["/revoked-keys"]);
    node.restart();
    weir_testkit::wait_until("the node has stored it again", || {
        znodes.read("/revoked-keys") == stored
    });

    node.kill();
    znodes.delete(&["/revoked-keys"]);
    fs::remove_file(&copy).unwrap();
    node.restart();
    node.wait_until_ready();
    with_file(&node, "key import -", &numbered_keys(3..4)).text();
    weir(&node, "key revoke partners c3").text();
    weir(&node, &format!("restore {backup}")).text();
    let all = with_file(&node, "key import - --json", &numbered_keys(0..4)).json();
    assert_eq!(all["skipped_lines"], json!([2, 5]));
}
