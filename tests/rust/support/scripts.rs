//! The library's Lua scripts.

/// Returns a script's source as the client sends it.
pub fn script_source(script: &str) -> String {
    quorlock::script_source(script).unwrap_or_else(|| panic!("no script {script}")).to_owned()
}
