//! Runs the package's `postinst` for an upgrade, with scripts in place of systemd and the daemon.

use std::{fs, os::unix::fs::PermissionsExt as _, process::Command};

const SCRIPT: &str = include_str!("../../deploy/debian/postinst");

/// The programs that it calls. The daemon's check passes with a secret, as a variable or a key, or with a password.
const STAND_INS: [(&str, &str); 5] = [
    ("systemd-sysusers", ""),
    ("deb-systemd-helper", ""),
    ("deb-systemd-invoke", r#"echo "$1 $2""#),
    (
        "systemctl",
        r#"case $3 in
           MainPID) echo 7 ;;
           Environment) echo "$UNIT" ;;
           EnvironmentFiles) echo "$PWD/defaults (ignore_errors=no)" ;;
           esac"#,
    ),
    (
        "weir-node",
        r#"[ "$1 $2" = "--config node.toml" ] && { [ "$WEIR_SECRET_FILE" = "/my secret" ] || grep -q 'secret_file\|password\|embedded' "$2"; }"#,
    ),
];

/// A host before its upgrade.
#[derive(Clone, Copy, Debug, Default)]
struct Host {
    node_file: &'static str,
    /// The unit's `Environment`, as `systemctl show` prints it.
    unit: &'static str,
    /// The content of the unit's `EnvironmentFile`.
    defaults: &'static str,
    /// True if the running daemon is of a release that has secrets.
    is_recent: bool,
}

impl Host {
    /// Returns the output of an upgrade, or the errors of one that fails.
    fn upgrade(self) -> Result<String, String> {
        let directory = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| {
            let path = directory.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(&path, text).unwrap();
            fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
        };
        for (name, script) in STAND_INS {
            write(name, &format!("#!/bin/sh\n{script}\n"));
        }
        write("node.toml", self.node_file);
        write("defaults", self.defaults);
        write(
            "proc/7/cmdline",
            "/usr/bin/weir-node\0--config\0node.toml\0",
        );
        write(
            "proc/7/exe",
            if self.is_recent { "WEIR_INSECURE" } else { "" },
        );
        let script = SCRIPT
            .replace("/run/systemd/system", ".")
            .replace("/proc/", "proc/");
        let output = Command::new("sh")
            .args(["-c", &script, "postinst", "configure", "0.8.0-1"])
            .env_clear()
            .env(
                "PATH",
                format!("{}:/usr/bin:/bin", directory.path().display()),
            )
            .env("DPKG_ROOT", directory.path())
            .env("UNIT", self.unit)
            .current_dir(&directory)
            .output()
            .unwrap();
        let [printed, errors] =
            [output.stdout, output.stderr].map(|text| String::from_utf8(text).unwrap());
        if output.status.success() {
            assert_eq!(errors, "", "{self:?}");
            return Ok(printed);
        }
        assert_eq!(printed, "", "a failed upgrade restarts nothing: {self:?}");
        Err(errors)
    }
}

#[test]
fn an_upgrade_restarts_only_a_daemon_that_stays_in_its_fleet() {
    let host = |node_file, unit, defaults| Host {
        node_file,
        unit,
        defaults,
        is_recent: false,
    };
    for ready in [
        host(
            "",
            r#"A=b "WEIR_SECRET_FILE=/my secret" WEIR_INSECURE=true"#,
            "",
        ),
        host(
            "secret_file",
            "WEIR_INSECURE=false",
            "# first round\n WEIR_INSECURE=\"true\"",
        ),
        host("secret_file\ninsecure = true\n[http]", "", ""),
        host("password_file\ncertificate_file", "", ""),
        host("[coordinator]\nkind = 'embedded'", "", ""),
        Host {
            is_recent: true,
            ..host("secret_file", "", "")
        },
    ] {
        let restarts = "try-restart weir-node.service\nreload weir-gate.service\n";
        assert_eq!(ready.upgrade().as_deref(), Ok(restarts), "{ready:?}");
    }
    for (unready, cause) in [
        (Host::default(), "would not start"),
        (
            host("secret_file", "", "#WEIR_INSECURE=true"),
            "would refuse",
        ),
        (
            host("secret_file\n[http]\ninsecure = true", "", ""),
            "would refuse",
        ),
        (
            host("password_file\n# certificate_file", "", ""),
            "would refuse",
        ),
    ] {
        let errors = unready.upgrade().unwrap_err();
        for part in [cause, "two rounds", "weir secret new", "#closing-a-fleet"] {
            assert!(errors.contains(part), "{unready:?}: {errors}");
        }
    }
}
