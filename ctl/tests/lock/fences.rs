//! The recipes for fences in `docs/guides/locks.md`, run as they stand there.

use std::{fs, process::Command};

use super::fleet::{Fleet, Holder, text};

const PAGE: &str = include_str!("../../../docs/guides/locks.md");

/// Returns the page's block of code in this language.
fn recipe(language: &str) -> &'static str {
    let (_, rest) = PAGE
        .split_once(&format!("```{language}\n"))
        .expect("a block");
    rest.split_once("```").expect("its end").0
}

/// Scripts that store `$VALUE` by a recipe, and then print the stored value.
fn writers() -> [(&'static str, String); 4] {
    let sql = format!(
        "import os, sqlite3\nwith sqlite3.connect('jobs.db') as db:\n  \
         db.execute(\"CREATE TABLE IF NOT EXISTS job AS SELECT 'report' name, '' state, 0 fence\")\n  \
         db.execute('''{}''', dict(state=os.environ['VALUE'], fence=int(os.environ['WEIR_LOCK_FENCE'])))\n  \
         print(db.execute('SELECT state FROM job').fetchone()[0])",
        recipe("sql")
    );
    let znode = format!(
        "import os, kazoo.client\nzk = kazoo.client.KazooClient(os.environ['SERVERS'])\nzk.start()\n\
         zk.ensure_path('/app/state')\nstate = os.environ['VALUE'].encode()\n{}\n\
         print(zk.get('/app/state')[0].decode())",
        recipe("python")
    );
    [
        ("sh", "echo $VALUE > unfenced; cat unfenced".to_owned()),
        (
            "sh",
            format!("echo $VALUE > state.new\n{}\ncat state", recipe("shell")),
        ),
        ("/usr/bin/python3", sql),
        ("/usr/bin/python3", znode),
    ]
}

/// A command that has lost its lock writes after the next holder, as on a host that was frozen.
#[test]
fn a_late_write_overwrites_only_data_without_a_fence() {
    const PRINT: &str = "echo $WEIR_LOCK_FENCE $WEIR_LOCK_ZNODE; exec cat";
    let fleet = Fleet::start();
    let hold =
        |host| Holder::start(&mut fleet.weir(host, &["lock", "job", "--", "sh", "-c", PRINT]));
    let write = |variables: &str, value: &str| {
        let (fence, znode) = variables.trim().split_once(' ').expect("two variables");
        writers().map(|(program, script)| {
            let mut writer = Command::new(program);
            writer.args(["-c", &script]).current_dir(fleet.file("data"));
            writer
                .env("SERVERS", fleet.zookeeper.connect_string())
                .env("VALUE", value);
            writer
                .env("WEIR_LOCK_FENCE", fence)
                .env("WEIR_LOCK_ZNODE", znode);
            let output = writer.output().expect("the writer runs");
            assert!(output.status.success(), "{}", text(&output.stderr));
            text(&output.stdout).trim().to_owned()
        })
    };
    fs::create_dir(fleet.file("data")).expect("a directory");
    let (mut old, old_variables) = hold("one");
    assert_eq!(write(&old_variables, "first"), ["first"; 4]);
    assert_eq!(fleet.code("two", &["unlock", "job", "--force"]), Some(0));
    let (mut new, new_variables) = hold("two");
    assert_eq!(write(&new_variables, "second"), ["second"; 4]);
    assert_eq!(
        write(&old_variables, "late"),
        ["late", "second", "second", "second"]
    );
    assert_eq!((old.wait(), new.finish()), (Some(74), Some(0)));
}
