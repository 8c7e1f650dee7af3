//! The library's Lua scripts.

/// Returns a script's source with its includes expanded, as the client sends it.
pub fn script_source(script: &str) -> String {
    let text =
        std::fs::read_to_string(format!("{}/../core/src/backend/redis/scripts/{script}", env!("CARGO_MANIFEST_DIR")))
            .unwrap();
    text.lines()
        .map(|line| line.strip_prefix("-- include ").map_or_else(|| format!("{line}\n"), script_source))
        .collect()
}
