//! The places of limits files: beside their directory, in config maps, unreadable or absent.

use std::{fs, os::unix::fs::symlink, path::Path};

use weir_ratelimit::{Source, files::Directory, from_environment};

use super::{
    files::write,
    support::{Server, limits, request, until},
};

async fn quota(server: &Server) -> Option<u32> {
    let mut response = server.ask(request("k=v")).await.unwrap();
    Some(response.statuses.remove(0).current_limit?.requests_per_unit)
}

/// Creates or replaces a link in one step.
fn link(target: &str, path: &Path) {
    let next = path.with_file_name("..next");
    symlink(target, &next).unwrap();
    fs::rename(next, path).unwrap();
}

#[test]
fn a_watched_root_has_all_paths_that_begin_with_the_directory_and_a_dot() {
    let root = tempfile::tempdir().unwrap();
    let paths =
        "config/a config.b config.d/x/c configs/d other/config.e my/rules/f my.rules.g my/h";
    for path in paths.split(' ') {
        let domain = path.chars().last().unwrap();
        let text = limits("- {key: k, <1>}").replace("edge", &domain.to_string());
        write(&root.path().join("app"), path, &text);
    }
    for (name, value, expected) in [
        ("WATCH_ROOT", "true", "abc"),
        ("WATCH_ROOT", "false", "a"),
        ("SUBDIRECTORY", "/app//", "abc"),
        ("SUBDIRECTORY", "app/other", "e"),
        ("APPDIRECTORY", "my.rules", "fg"),
        ("APPDIRECTORY", "my/rules", "f"),
        ("APPDIRECTORY", "absent", ""),
    ] {
        let variables = [
            ("ROOT", root.path().to_str().unwrap()),
            ("SUBDIRECTORY", "app"),
            (name, value),
        ];
        let variables =
            variables.map(|(name, value)| (format!("RUNTIME_{name}"), value.to_owned()));
        let Source::Files { directory, .. } = from_environment(variables).unwrap().settings.source
        else {
            panic!("files are the default");
        };
        let limits = directory.load().unwrap().limits;
        let domains: String = limits.all().iter().map(|limit| &limit.path[..1]).collect();
        assert_eq!(domains, expected, "{name}={value}");
    }
}

#[tokio::test]
async fn a_changed_config_map_is_loaded_below_a_watched_root() {
    for (root, mount, ignores_dot_files) in [
        ("data", "data/ratelimit/config", false),
        ("data", "data/ratelimit/config", true),
        ("data", "data/ratelimit", false),
        ("current", "data/ratelimit", true),
    ] {
        let server = Server::new("");
        let root = server.directory().join(root);
        let mount = server.directory().join(mount);
        let publish = |requests: u32| {
            let version = format!("..2026_{requests}");
            let file = limits(&format!("- {{key: k, <{requests}>}}"));
            write(&mount.join(&version), "config.yaml", &file);
            link(&version, &mount.join("..data"));
        };
        publish(1);
        link("..data/config.yaml", &mount.join("config.yaml"));
        link("data", &server.directory().join("current"));
        let server = server
            .with("RUNTIME_ROOT", root.display())
            .with("RUNTIME_WATCH_ROOT", "")
            .with("RUNTIME_IGNOREDOTFILES", ignores_dot_files);
        let server = server.start().await;
        assert_eq!(quota(&server).await, Some(1));
        publish(2);
        fs::remove_dir_all(mount.join("..2026_1")).unwrap();
        until("the change is loaded", async || {
            quota(&server).await == Some(2)
        })
        .await;
    }
}

#[tokio::test]
async fn an_unreadable_path_is_skipped_unless_it_has_limits_in_force() {
    let server = Server::new(&limits("- {key: k, <3>}"));
    let path = server.limits_directory();
    write(&path, "other.yaml", "domain: other");
    // Not even root can open a link to itself.
    link("circle", &path.join("circle"));
    let check = Directory {
        path: path.clone(),
        ..Directory::default()
    };
    assert!(check.load().is_err());
    let server = server.start().await;
    assert!(server.log().contains("config/circle: "));
    link("limits.yaml", &path.join("limits.yaml"));
    server
        .metric_reaches("ratelimit.service.config_load_error", 1)
        .await;
    assert_eq!(quota(&server).await, Some(3));
}

#[tokio::test]
async fn an_absent_directory_is_logged_repeatedly_and_removes_no_limits() {
    let server = Server::new(&limits("- {key: k, <3>}"))
        .with("RUNTIME_WATCH_ROOT", true)
        .with("LOG_LEVEL", "error");
    let away = server.directory().join("away");
    fs::rename(server.limits_directory(), &away).unwrap();
    let server = server.start().await;
    assert_eq!(quota(&server).await, None);
    let errors = || server.log().matches("no limits were loaded").count();
    until("the error is repeated", async || errors() > 1).await;
    fs::rename(&away, server.limits_directory()).unwrap();
    until("it has limits", async || quota(&server).await.is_some()).await;
    fs::rename(server.limits_directory(), &away).unwrap();
    server
        .metric_reaches("ratelimit.service.config_load_error", 1)
        .await;
    assert_eq!(quota(&server).await, Some(3));
}
