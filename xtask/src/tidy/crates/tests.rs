use serde_json::json;

use super::*;

const ROOT: &str = "src/main.rs";

/// Sources of a top-level module that use the module `other`, of which the root re-exports `Item_other`.
const USES: &[&str] = &[
    "use crate::other;",
    "pub(crate) use crate::other::*;",
    "use crate::{Own, other::{deep::{A, B}, C},};",
    "use {std::fmt, crate::{other::{self as renamed}}};",
    "use super::other::A;",
    "use self::super::{other::A};",
    "use crate::Item_other;",
    "fn f() -> Vec<super::Item_other> {}",
    "fn f() { crate::other::g::<u8>() }",
    "fn f() { use crate::other::A; }",
    "fn f() -> impl Sized + use<> { crate::other::A }",
    "fn f() { select! { _ = crate::other::g() => {} } }",
    "fn f<'a>() { g('\"', crate::other::A, '\"') }",
    "macro_rules! m { () => { $crate::other::g() } }",
    "macro_rules! m { () => { use $crate::{other::A}; } }",
    "#[arg(default_value = crate::other::A)] struct S;",
    "mod inner { use super::super::other; }",
    "mod inner { use super::{super::other, A}; }",
    "#[cfg(not(test))] use crate::other;",
    "#[cfg(any(test, unix))] use crate::other;",
    "#[cfg(test)] mod tests {} use crate::other;",
    "#[cfg(test)] use std::fmt; use crate::other;",
    "struct S { #[cfg(test)] pub a: fn(), b: crate::other::A }",
    "fn f() { match x { #[cfg(test)] 1 => g(), _ => crate::other::g() } }",
];

/// Sources of a top-level module that only seem to use the module `other`.
const MENTIONS: &[&str] = &[
    "// crate::other\n",
    "/* /* nested */ crate::other */",
    "/// See [`crate::other`].\nstruct S;",
    "const S: &str = \"\\\" crate::other\";",
    "const S: &str = r#\"\" crate::other \"\"#;",
    "use library::other;",
    "use ::other::A;",
    "use self::other::A;",
    "use crate::{Own::{other}, anyhow};",
    "struct S(pub(crate) other::A, pub(super) other::B);",
    "mod inner { use super::{other, *}; }",
    "#[cfg(test)] use crate::{other, *};",
    "#[cfg(test)] mod tests { use crate::other; }",
    "#[cfg(test)] #[inline] pub(crate) fn f<A, B>() -> crate::other::A { crate::other::A }",
    "#[cfg(test)] impl<A, B> crate::other::T for S<A, B> {}",
    "struct S { #[cfg(test)] a: crate::other::A, b: u8 }",
];

fn circles(files: &Files) -> Vec<String> {
    Crates::read(&Value::Null, files).check_circles().1
}

/// Returns the problems of a crate in which the module `other` uses the module `one`.
fn circles_with(root: &str, one: &str) -> Vec<String> {
    circles(&Files::from([
        (ROOT, &*format!("{root} mod one; mod other;")),
        ("src/one.rs", one),
        ("src/other.rs", "use crate::one;"),
    ]))
}

#[test]
fn only_paths_in_product_code_are_dependencies() {
    let root = "use anyhow::anyhow; pub use other::Item_other; enum Own {}";
    for source in USES {
        let problems = circles_with(root, source);
        assert!(
            matches!(&problems[..], [only] if only.contains("one uses other")),
            "{source}: {problems:?}"
        );
    }
    for source in MENTIONS {
        assert_eq!(circles_with(root, source), [""; 0], "{source}");
    }
}

#[test]
fn names_in_the_root_belong_to_their_modules() {
    for (root, expected) in [
        ("use other::A;", 1),
        ("pub use self::{one::B, other::{deep::A}};", 1),
        ("pub use crate::other::B as A;", 1),
        ("use other::A::{self};", 1),
        ("use deep::A; use other::deep;", 1),
        ("use other::A as B; struct A;", 0),
        ("use one::A;", 0),
        ("use library::A;", 0),
        ("struct A; fn main() { use other::A; }", 0),
    ] {
        assert_eq!(
            circles_with(root, "use crate::A;").len(),
            expected,
            "{root}"
        );
    }
}

#[test]
fn each_module_of_a_group_counts_by_itself() {
    let problems = |group: &str, low: &str| {
        let files = Files::from([
            ("node/src/lib.rs", "mod regions; mod requests;"),
            ("node/src/requests.rs", "use crate::regions::low;"),
            (
                "node/src/regions/mod.rs",
                &format!("mod high; mod low; {group}"),
            ),
            ("node/src/regions/high.rs", "use crate::requests;"),
            ("node/src/regions/low.rs", low),
        ]);
        let outline = Outline::read("node/src/lib.rs", &files);
        Crates(vec![outline]).check_circles().1.len()
    };
    assert_eq!(problems("", ""), 0);
    assert_eq!(problems("", "use crate::requests;"), 1);
    assert_eq!(problems("", "use super::high;"), 1);
    assert_eq!(problems("pub use high::A;", ""), 1);
}

#[test]
fn a_circle_is_named_with_a_file_for_each_edge() {
    let files = Files::from([
        (ROOT, "mod a; mod b; mod c { use crate::a; } mod d;"),
        ("src/a/mod.rs", "mod deep; #[cfg(test)] mod tests;"),
        ("src/a/deep.rs", "use super::{d, super::b};"),
        ("src/a/tests.rs", "use crate::d;"),
        ("src/b.rs", "mod r#type;"),
        ("src/b/type.rs", "use crate::{b, c};"),
        ("src/d.rs", "use crate::a;"),
    ]);
    assert_eq!(
        circles(&files),
        [
            "the modules of src/main.rs form a circle: a uses b in src/a/deep.rs, b uses c in src/b/type.rs, \
          c uses a in src/main.rs; move the shared items to a module that uses none of the others"
        ]
    );
}

#[test]
fn source_that_could_hide_a_circle_is_refused() {
    for (root, one, expected) in [
        ("pub use other::*;", "", "src/main.rs imports `other::*`"),
        ("", "use super::*;", "src/one.rs imports `super::*`"),
        ("", "use crate as root;", "src/one.rs imports `crate`"),
        ("", "mod lost;", "neither in src/one/lost.rs nor"),
        ("", "fn f() {", "src/one.rs is not valid Rust"),
    ] {
        let problems = circles_with(root, one);
        assert!(
            matches!(&problems[..], [only] if only.contains(expected)),
            "{expected}: {problems:?}"
        );
    }
}

#[test]
fn libraries_and_programs_are_read() {
    let metadata = json!({ "workspace_root": "/weir", "packages": [{ "targets": [
        { "kind": ["lib"], "src_path": "/weir/a/src/lib.rs" },
        { "kind": ["bin"], "src_path": "/weir/a/src/bin/b.rs" },
        { "kind": ["test"], "src_path": "/weir/a/tests/main.rs" },
    ]}]});
    let paths = [
        "a/src/bin/b.rs",
        "a/src/lib.rs",
        "kernel/src/main.rs",
        "a/tests/main.rs",
    ];
    let files = Files::from(paths.map(|path| (path, "")));
    let crates = Crates::read(&metadata, &files);
    assert_eq!(
        Vec::from_iter(crates.0.iter().map(|outline| outline.root)),
        paths[..3]
    );
}

#[test]
fn crates_without_unsafe_must_forbid_it() {
    for (root, module, passes) in [
        ("", "", false),
        ("#![forbid(unsafe_code)]", "", true),
        ("#![forbid(missing_docs, unsafe_code)]", "", true),
        ("#![deny(unsafe_code)]", "", false),
        ("// #![forbid(unsafe_code)]\n", "", false),
        ("", "#![forbid(unsafe_code)]", false),
        ("", "fn f() { unsafe { g() } }", true),
        ("", "#[unsafe(no_mangle)] fn f() {}", true),
        ("", "#[cfg(test)] unsafe impl Send for S {}", true),
        ("", "/// unsafe\nconst S: &str = \"unsafe\";", false),
    ] {
        let files = Files::from([
            (ROOT, &*format!("{root} mod a;")),
            ("src/a.rs", module),
            ("src/of_another_crate.rs", "unsafe fn f() {}"),
        ]);
        let (_, problems) = Crates::read(&Value::Null, &files).check_unsafe();
        assert_eq!(problems.is_empty(), passes, "{root} {module}");
    }
}

/// Returns a crate with the modules `m0`, `m1` and so on, and the pairs of them of which the first uses the second.
fn random_crate(random: &mut fastrand::Rng) -> (Files, BTreeSet<(usize, usize)>) {
    let modules = 0..random.usize(2..8);
    let mut files = Files::default();
    let mut edges = BTreeSet::new();
    for from in modules.clone() {
        let mut source = String::new();
        for to in modules.clone() {
            let is_used = random.u8(..4) == 0;
            let forms = if is_used { USES } else { MENTIONS };
            source += &forms[random.usize(..forms.len())].replace("other", &format!("m{to}"));
            edges.extend((is_used && from != to).then_some((from, to)));
        }
        files.0.insert(format!("src/m{from}.rs"), source);
    }
    let root = modules.map(|index| format!("mod m{index}; pub use m{index}::Item_m{index};"));
    files.0.insert(ROOT.to_owned(), root.collect());
    (files, edges)
}

/// Removes edges into dead ends while there are any. Only circles, and the ways into them, remain.
fn without_dead_ends(mut edges: BTreeSet<(usize, usize)>) -> BTreeSet<(usize, usize)> {
    for _ in 0..edges.len() {
        let users = BTreeSet::from_iter(edges.iter().map(|(from, _)| *from));
        edges.retain(|(_, to)| users.contains(to));
    }
    edges
}

#[test]
fn reported_circles_are_real_and_leave_no_other() {
    const SEEDS: u64 = 500;
    let mut with_circles = 0;
    for seed in 0..SEEDS {
        let (files, mut edges) = random_crate(&mut fastrand::Rng::with_seed(seed));
        let problems = circles(&files);
        with_circles += u64::from(!problems.is_empty());
        for problem in problems {
            let named = BTreeSet::from_iter(edges.extract_if(.., |(from, to)| {
                problem.contains(&format!("m{from} uses m{to} in src/m{from}.rs"))
            }));
            assert!(named.len() >= 2, "seed {seed}: {problem}");
            assert_eq!(
                named.len(),
                problem.matches(" uses m").count(),
                "seed {seed}"
            );
            assert_eq!(without_dead_ends(named.clone()), named, "seed {seed}");
        }
        assert_eq!(without_dead_ends(edges), BTreeSet::new(), "seed {seed}");
    }
    assert!(
        (SEEDS / 4..SEEDS * 3 / 4).contains(&with_circles),
        "{with_circles}"
    );
}
