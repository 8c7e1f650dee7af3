//! One program, since each would compile and link the library anew.

mod atomic;
mod clock_ahead;
mod conformance;
mod expiry_causes;
mod failovers;
mod lock;
mod net;
mod observability;
mod primitives;
mod redis;
mod reentrant;
mod runtime;
mod stalls;
mod testbed;
mod upgrade;
mod validation;

const TESTBED: &str = env!("CARGO_BIN_EXE_quorlock-testbed");

#[test]
fn no_file_is_missed() {
    let named = include_str!("main.rs");
    for entry in std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/tests")).unwrap() {
        let file = entry.unwrap().file_name().into_string().unwrap();
        let name = file.strip_suffix(".rs").filter(|name| *name != "main");
        assert!(name.is_none_or(|name| named.contains(&format!("mod {name};\n"))), "main.rs does not name {file}");
    }
}
