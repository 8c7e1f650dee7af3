//! The Rust integration tests. They are one program, because each further one would compile and link the library again.
//!
//! Three module names are markers, which `make/test-rust.mk` selects wherever they occur:
//!
//! - Tests in a `mod slow` run in `make test-all`, but not in `make test`.
//! - Tests in a `mod timing` have an upper bound on real time, and run while nothing else does.
//! - Tests in a `mod every_version` also run on each supported version of Redis and Valkey in `make test-all`.

mod atomic;
mod conformance;
mod lock;
mod net;
mod observability;
mod primitives;
mod redis;
mod runtime;
mod rust_api;
mod support;
mod testbed;
mod upgrade;
mod validation;

use std::path::Path;
use std::process::Command;

const TESTBED: &str = env!("CARGO_BIN_EXE_quorlock-testbed");

#[test]
fn every_file_is_declared_as_a_module() {
    fn check(folder: &Path, root: &str) {
        let declarations = std::fs::read_to_string(folder.join(root)).unwrap();
        for path in std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
            let name = path.file_stem().unwrap().to_str().unwrap();
            assert!(path.ends_with(root) || declarations.contains(&format!("mod {name};")), "{root} lacks {path:?}");
            if path.is_dir() {
                check(&path, "mod.rs");
            }
        }
    }
    check(&Path::new(env!("CARGO_MANIFEST_DIR")).join("rust"), "main.rs");
}

/// The test harness accepts a filter that matches nothing, so a renamed module would silently drop out of a make target.
#[test]
fn every_module_that_the_makefile_selects_has_tests() {
    let list = Command::new(std::env::current_exe().unwrap()).arg("--list").output().unwrap().stdout;
    let list = String::from_utf8(list).unwrap();
    let words = include_str!("../../make/test-rust.mk").split_whitespace();
    let filters: Vec<_> = words.filter(|word| word.ends_with("::")).collect();
    assert!(!filters.is_empty());
    for filter in filters {
        assert!(list.contains(filter), "no test matches {filter}");
    }
}
