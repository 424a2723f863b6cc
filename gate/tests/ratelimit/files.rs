//! Limits files: their errors with line and column, YAML as the reference server reads it, and
//! `ratelimit_config_check`.

use std::{
    fs,
    os::unix::{fs::symlink, process::CommandExt as _},
    path::Path,
    process::Command,
};

use serde_json::Value;
use weir_ratelimit::{
    LoadError,
    files::{Directory, Loaded},
};

use super::support::PROGRAM;

fn load(text: impl AsRef<[u8]>) -> Result<Loaded, LoadError> {
    Loaded::default().add("f", text.as_ref(), false)
}

/// Returns a file whose first descriptor begins in line 3, column 3.
fn file(descriptors: &str) -> String {
    format!("domain: d\ndescriptors:\n- {descriptors}\n")
}

/// Returns a file whose limit begins in line 4, column 15.
fn with_limit(limit: &str) -> String {
    file(&format!("key: k\n  rate_limit: {limit}"))
}

fn listing(loaded: &Loaded) -> Vec<String> {
    let lines = loaded.limits.all().iter().map(ToString::to_string);
    let defaults = ", shadow_mode: false, quota_mode: false";
    lines.map(|line| line.replace(defaults, "")).collect()
}

#[test]
fn errors_have_their_place_and_the_words_of_the_reference_server() {
    const UNREADABLE: &str = "error loading config file";
    let number = |text| with_limit(&format!("{{requests_per_unit: {text}, unit: day}}"));
    #[rustfmt::skip]
    let cases = [
        ("domain: d\n descriptors: []".to_owned(), "2:13", UNREADABLE),
        ("domain:\u{a0}d".to_owned(), "1:1", "line 1 has a no-break space"),
        ("domain: d\ndescriptors:\n\t- key: k".to_owned(), "3:2", "tab"),
        ("just text".to_owned(), "1:1", UNREADABLE),
        ("domain: d\ndescriptors: {key: k}".to_owned(), "2:14", UNREADABLE),
        (file("key: {a: b}"), "3:8", UNREADABLE),
        (file("{key: k, shadow_mode: 'true'}"), "3:25", UNREADABLE),
        (file("{key: k, metadata: text}"), "3:22", UNREADABLE),
        (file("{key: k, value: *.example}"), "3:19", UNREADABLE),
        (file("{key: k, <<: 1}"), "3:12", UNREADABLE),
        (number("'5'"), "4:35", UNREADABLE),
        (number("-1"), "4:35", UNREADABLE),
        (number("4294967296"), "4:35", UNREADABLE),
        ("domain: d\nDescriptors: []".to_owned(), "2:1", "unknown key 'Descriptors'"),
        (file("key: k\n  ratelimit: {}"), "4:3", "unknown key 'ratelimit'"),
        (with_limit("{unit: day, bursts: 1}"), "4:27", "unknown key 'bursts'"),
        (file("1: k"), "3:3", "key is not of type string"),
        (file("on: k"), "3:3", "key is not of type string"),
        (file("text"), "3:3", "list of type other than map"),
        (with_limit("{replaces: [a]}"), "4:27", "list of type other than map"),
        (file("{key: k, value: 1.10}"), "3:19", "error checking config"),
        (number("1.000"), "4:35", "write a whole number"),
        (number("1.048576e+06"), "4:35", "write 1048576"),
        (String::new(), "1:1", "cannot have empty domain"),
        ("descriptors: []".to_owned(), "1:1", "cannot have empty domain"),
        ("\ndomain: ''".to_owned(), "2:9", "cannot have empty domain"),
        (file("value: v"), "3:3", "empty key"),
        (file("key: ~"), "3:8", "empty key"),
        (file("key: k\n- key: k"), "4:8", "duplicate descriptor composite key 'd.k'"),
        (file("key: a_b\n- {key: a, value: b}"), "4:9", "duplicate descriptor composite key"),
        (with_limit("{requests_per_unit: 1}"), "4:15", "invalid rate limit unit"),
        (with_limit("{unit: minutes}"), "4:22", "invalid rate limit unit 'minutes'"),
        (with_limit("{unit: unknown}"), "4:22", "invalid rate limit unit"),
        (with_limit("{unit: day, unlimited: true}"), "4:22", "should not specify rate limit unit when unlimited"),
        (with_limit("{unit: day, replaces: [{}]}"), "4:38", "empty replaces entry"),
        (with_limit("{unit: day, name: a, replaces: [name: a]}"), "4:53", "name of same descriptor"),
        (file("{key: k, value: v, share_threshold: true}"), "3:9", "share_threshold can only be used with wildcard values"),
    ];
    for (text, place, words) in cases {
        let error = load(&text).expect_err(&text).to_string();
        let is_right = error.starts_with(&format!("f:{place}: ")) && error.contains(words);
        assert!(is_right, "{text}\nexpected {place} {words}, found {error}");
    }
}

#[test]
fn a_domain_stands_in_two_files_only_if_they_are_merged() {
    let second = |key, merges| {
        let first = load(with_limit("{unlimited: true}")).unwrap();
        let text = file(&format!("{{key: {key}, rate_limit: {{unlimited: true}}}}"));
        let added = first.add("g", text.as_bytes(), merges);
        added.map_or_else(
            |error| error.to_string(),
            |all| listing(&all).len().to_string(),
        )
    };
    assert!(second("other", false).starts_with("g:1:9: duplicate domain 'd'"));
    assert!(second("k", true).starts_with("g:3:9: duplicate descriptor composite key"));
    assert_eq!(second("other", true), "2");
}

#[test]
fn plain_values_keep_their_spelling() {
    let values = "010 0x1F 1_000 yes Off true 2026-01-01 1:30 10.0.0.1 1.2.3";
    for value in values.split(' ') {
        let text = file(&format!(
            "key: k\n  value: {value}\n  rate_limit: {{unlimited: on}}"
        ));
        let loaded = load(text).unwrap();
        assert_eq!(loaded.limits.all()[0].path, format!("d.k_{value}"));
    }
    for (value, path) in [
        ("null", "d.k"),
        ("'null'", "d.k_null"),
        ("!!str 1.0", "d.k_1.0"),
    ] {
        let text = file(&format!(
            "key: k\n  value: {value}\n  rate_limit: {{unlimited: Y}}"
        ));
        assert_eq!(load(text).unwrap().limits.all()[0].path, path);
    }
}

#[test]
fn units_have_any_case_and_numbers_the_forms_of_yaml_1_1() {
    for (unit, number, requests, seconds) in [
        ("second", "0", 0, 1),
        ("Minute", "010", 8, 60),
        ("HOUR", "0x10", 16, 3_600),
        ("day", "1_000", 1_000, 86_400),
        ("week", "+5", 5, 604_800),
        ("month", "1", 1, 2_592_000),
        ("year", "4294967295", u32::MAX, 31_536_000),
    ] {
        let limit = format!("{{unit: {unit}, requests_per_unit: {number}}}");
        let rate = load(with_limit(&limit)).unwrap().limits.all()[0]
            .rate
            .unwrap();
        assert_eq!(
            (rate.requests, rate.window_seconds().get()),
            (requests, seconds)
        );
    }
}

#[test]
fn aliases_and_merge_keys_work() {
    let loaded = load(file(
        "&first {key: a, rate_limit: &limit {unit: day, requests_per_unit: 1}}
- {key: b, rate_limit: *limit}
- {key: c, rate_limit: {<<: [{unit: hour}, *limit], requests_per_unit: 3}}
- {<<: *first, key: d, rate_limit: {requests_per_unit: 4}}",
    ));
    let loaded = loaded.unwrap();
    let expected = [
        "d.a: unit=DAY requests_per_unit=1",
        "d.b: unit=DAY requests_per_unit=1",
        "d.c: unit=HOUR requests_per_unit=3",
        "d.d: unit=DAY requests_per_unit=4",
    ];
    assert_eq!(listing(&loaded), expected);
    assert_eq!(loaded.warnings, []);
}

#[test]
fn parts_without_effect_get_a_warning() {
    let plain = with_limit("{unit: day, requests_per_unit: 1}");
    #[rustfmt::skip]
    let cases = [
        (with_limit("{unit: day, requests_per_unit: 1, shadow_mode: true}"), 1, "f:4:49: `shadow_mode` has no effect here; move it to a descriptor"),
        (with_limit("{unit: day, requests_per_unit: 2, requests_per_unit: 1}"), 1, "f:4:49: `requests_per_unit` stands twice"),
        (with_limit("{unit: hour, <<: {unit: day}, requests_per_unit: 1}"), 1, "put `<<` first"),
        (with_limit("{unit: day}"), 0, "f:4:15: `requests_per_unit` is missing"),
        (format!("{plain}---\ndomain: e"), 1, "f:6:1: only the first YAML document counts"),
    ];
    for (text, requests, words) in cases {
        let loaded = load(&text).unwrap();
        let limit = format!("d.k: unit=DAY requests_per_unit={requests}");
        assert_eq!(listing(&loaded), [limit]);
        let warnings: Vec<String> = loaded.warnings.iter().map(ToString::to_string).collect();
        assert!(
            matches!(&warnings[..], [one] if one.contains(words)),
            "{warnings:?}"
        );
    }
    assert_eq!(load(format!("---\n{plain}---\n")).unwrap().warnings, []);
}

#[test]
fn files_work_as_editors_save_them() {
    let text = file("key: größe\n  rate_limit: {unlimited: true}");
    let marked = format!("\u{feff}{text}");
    let utf16 = |bytes: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(bytes).collect();
    let forms: [Vec<u8>; 5] = [
        marked.clone().into(),
        text.replace('\n', "\r\n").into(),
        text.trim_end().into(),
        utf16(u16::to_le_bytes),
        utf16(u16::to_be_bytes),
    ];
    for bytes in forms {
        assert_eq!(load(bytes).unwrap().limits.all()[0].path, "d.größe");
    }
    let latin: Vec<u8> = text.chars().map(|letter| letter as u8).collect();
    let error = load(latin).unwrap_err().to_string();
    assert!(
        error.starts_with("f:3:10: ") && error.contains("UTF-8"),
        "{error}"
    );
}

#[test]
fn depth_and_aliases_are_bounded() {
    let metadata = |value: String| file(&format!("key: k\n  metadata:\n    a0: &a0 x\n{value}"));
    let chain = |links: usize, copies: usize| {
        let link = |n| {
            format!(
                "    a{n}: &a{n} [{}]\n",
                format!("*a{},", n - 1).repeat(copies)
            )
        };
        metadata((1..=links).map(link).collect())
    };
    for (text, words) in [
        (
            metadata(format!("    b:\n    {}x", "- ".repeat(100_000))),
            "deep",
        ),
        (chain(100, 1), "deep"),
        (chain(12, 10), "aliases"),
        (metadata("    b: &b [*b]".to_owned()), "alias"),
    ] {
        // The comment selects the syntax of libyaml.
        for text in [text.replace("domain: d", "domain: 'd'#"), text] {
            let error = load(text).unwrap_err().to_string();
            assert!(error.contains(words), "{error}");
        }
    }
    let children: String = (0..100).map(|n| format!("{{key: k{n}}},")).collect();
    let long = "k".repeat(1 << 20);
    let error = load(file(&format!("key: {long}\n  descriptors: [{children}]")));
    assert!(
        error
            .unwrap_err()
            .message
            .contains("the paths of all descriptors")
    );
}

pub(super) fn write(directory: &Path, name: &str, text: &str) {
    let path = directory.join(name);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, text).unwrap();
}

#[test]
fn all_files_below_the_directory_count_once() {
    let root = tempfile::tempdir().unwrap();
    let path = root.path();
    // The first three make a config map of Kubernetes.
    write(path, "..2026_01_01/a.yaml", "domain: a");
    symlink("..2026_01_01", path.join("..data")).unwrap();
    symlink("..data/a.yaml", path.join("a.yaml")).unwrap();
    write(path, "team/b.txt", "domain: b");
    symlink("..", path.join("team/circle")).unwrap();
    symlink("nowhere", path.join("broken")).unwrap();
    write(path, ".c.yaml", "domain: c");
    let domains = |ignores_dot_files| {
        let directory = Directory {
            path: path.to_owned(),
            ignores_dot_files,
            ..Directory::default()
        };
        directory.load().map(|loaded| loaded.limits.domains())
    };
    assert_eq!((domains(false), domains(true)), (Ok(3), Ok(2)));
    write(path, "large.yaml", &"#".repeat((8 << 20) + 1));
    assert!(
        domains(true)
            .unwrap_err()
            .to_string()
            .contains("large.yaml: larger than 8 MiB")
    );
}

#[test]
fn the_check_has_the_options_of_the_reference_tool() {
    let root = tempfile::tempdir().unwrap();
    write(
        root.path(),
        "limits/a.yaml",
        &with_limit("{unlimited: true}"),
    );
    write(root.path(), "limits/b.yaml", "domain: d");
    fs::create_dir(root.path().join("empty")).unwrap();
    let check = |arguments: &str| {
        let mut command = Command::new(PROGRAM);
        command.arg0("/bin/ratelimit_config_check").env_clear();
        let command = command
            .current_dir(&root)
            .args(arguments.split_whitespace());
        let output = command.output().unwrap();
        (
            output.status.code().unwrap(),
            String::from_utf8(output.stdout).unwrap(),
        )
    };
    for (arguments, status, words) in [
        (
            "-config_dir limits",
            1,
            "limits/b.yaml:1:9: error: duplicate domain",
        ),
        (
            "-config_dir limits -merge_domain_configs",
            0,
            "all rate limit configs ok",
        ),
        (
            "-config_dir empty",
            0,
            "empty: warning: there is no limits file",
        ),
        (
            "-merge_domain_configs=true --config_dir=limits",
            0,
            "limits: 1",
        ),
        (
            "-merge_domain_configs=false -config_dir=limits",
            1,
            "duplicate domain",
        ),
        ("-config_dir missing", 1, "missing: error: No such file"),
        ("-help", 0, "Examples:"),
        ("", 2, ""),
    ] {
        let (found, output) = check(arguments);
        assert!(
            found == status && output.contains(words),
            "{arguments}: {found} {output}"
        );
    }
    let result: Value = serde_json::from_str(&check("-config_dir limits --json").1).unwrap();
    assert_eq!(result["ok"], false);
    assert_eq!(result["errors"][0]["column"], 9);
}

#[test]
fn the_forms_of_libyaml_and_of_the_standard_are_read() {
    for (lines, path) in [
        ("metadata: {a: [1,\n2],\nb: 3\n}", "d.k"),
        ("value: 'north\nwest'", "d.k_north west"),
        ("value: 'v'#remark", "d.k_v"),
        ("metadata: {a: &a v}#\n  value: *a", "d.k_v"),
        ("metadata: {}#\n  value: !!str 1.0", "d.k_1.0"),
        ("metadata: {}#\n  value: |\n    v", "d.k_v"),
        ("metadata: {host: ::1}", "d.k"),
    ] {
        let text = with_limit("{unlimited: true}") + "  " + lines;
        assert_eq!(load(&text).expect(&text).limits.all()[0].path, path);
    }
    let error = load(file("key: 'k'#\n- key: a: b")).unwrap_err();
    assert_eq!(error.place(), "f:4:9");
    assert!(load(file("key: 'k'#\n- {key: !a, b}")).is_err());
}

#[test]
fn a_loose_form_does_not_change_the_meaning_of_the_other_lines() {
    let parts = [
        " ", "\n", "\n  ", "'", "\"", "\\", "#", "[", "}", ",", "&a ", "*a", "- ", "ü", "0",
    ];
    let mut compared = 0;
    for seed in 0..3_000 {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut text = with_limit("{unit: day, requests_per_unit: 12}\n  value: \"a b\"");
        let place = random.usize("domain: d\nd".len()..=text.len());
        for _ in 0..=seed % 3 {
            text.insert_str(place, random.choice(parts).unwrap());
        }
        let loose = load(text.replace("domain: d", "domain: 'd'#"));
        if let (Ok(plain), Ok(loose)) = (load(&text), loose) {
            assert_eq!(listing(&plain), listing(&loose), "seed {seed}: {text}");
            compared += 1;
        }
    }
    assert!(compared > 100, "{compared}");
}

#[test]
fn the_number_and_the_total_size_of_files_are_bounded() {
    for (files, bytes, words) in [(10_001, 0, "10000 files"), (33, 8 << 20, "256 MiB")] {
        let root = tempfile::tempdir().unwrap();
        for number in 0..files {
            let file = fs::File::create(root.path().join(number.to_string()));
            file.unwrap().set_len(bytes).unwrap();
        }
        let directory = Directory {
            path: root.path().to_owned(),
            ..Directory::default()
        };
        assert!(directory.load().unwrap_err().message.contains(words));
    }
}

#[test]
fn aliases_are_bounded_over_all_files() {
    let (long, aliases) = ("x".repeat(1 << 16), "*a,".repeat(1_000));
    let text = format!("domain: d\nmetadata: [&a {long}, {aliases}]");
    let add = |loaded: Loaded, name| loaded.add(name, text.as_bytes(), true);
    let error = "a b c d e".split(' ').try_fold(Loaded::default(), add);
    let error = error.unwrap_err().to_string();
    assert!(error.starts_with("e: with their aliases"), "{error}");
}
