//! The script with which the Helm chart applies its files.

use std::{fs, process::Command, thread};

use weir_testkit::{Ran, World, wait_until};

const SCRIPT: &str = include_str!("../../../deploy/helm/scripts/apply.sh");
const LIMITS: &str = "version = 2\n[[limit]]\nname = \"ping\"\nrate = \"9k packets/s\"\n";

/// Returns the command of a Job with these files. Each of its pauses adds a line to the region's file `pauses`.
fn job(world: &World, region: &str, mode: &str, files: &[(&str, &str)]) -> Command {
    let directory = world.path(region);
    fs::create_dir_all(&directory).unwrap();
    for (name, text) in files {
        fs::write(directory.join(name), text).unwrap();
    }
    let weir = world.node(region).weir(&[]);
    let functions =
        format!("weir() {{ {weir:?} \"$@\"; }}\nsleep() {{ echo >>pauses; command sleep 0.1; }}\n");
    let mut bash = Command::new("bash");
    bash.args(["-c", &(functions + SCRIPT), "apply", mode])
        .current_dir(directory);
    bash
}

#[test]
fn the_charts_jobs_join_in_any_order_and_replace_nothing() {
    let world = World::unjoined();
    let file = world.file("us", &World::PORTIONS);
    let run = |region, mode, files: &[(&str, &str)]| Ran::of(&mut job(&world, region, mode, files));
    let mut early = job(&world, "eu", "missing", &[("regions", &file)]);
    let early = thread::spawn(move || Ran::of(&mut early));
    wait_until("eu waits for the source", || {
        fs::read(world.path("eu/pauses")).is_ok_and(|pauses| pauses.len() > 2)
    });
    run(
        "us",
        "missing",
        &[("regions", &file), ("limits.toml", LIMITS)],
    )
    .expect(0, &["revision 1"]);
    early.join().unwrap().expect(0, &["eu joins"]);
    wait_until("eu has the limit", || {
        world.weir("eu", &["status"]).output.contains("ping")
    });
    run("us", "changed", &[]).expect(0, &["the file is in force", "revision 1 stays"]);

    world
        .apply("ap", &LIMITS.replace("ping", "other"), &[])
        .text();
    run("ap", "missing", &[("regions", &file)]).expect(2, &["--force"]);
    world.apply("ap", &file, &["--force"]).text();

    let later = world.file("us", &[("us", 50), ("eu", 25), ("ap", 25)]);
    run("us", "changed", &[("regions", &later)]).expect(0, &["the regions file is in force"]);
    run("eu", "missing", &[]).expect(0, &["other file stays in force"]);
    let moved = world.file("eu", &World::PORTIONS);
    run("eu", "changed", &[("regions", &moved)]).expect(2, &["the world has another source"]);
}
