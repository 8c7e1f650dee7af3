//! Collects the Rust blocks of the READMEs and of the pages under `docs/`, which `src/lib.rs` shows to rustdoc.

use std::path::{Path, PathBuf};
use std::{env, fs, io};

fn main() -> io::Result<()> {
    let root = Path::new("../..");
    let mut blocks = String::new();
    for page in pages(root)? {
        blocks += &rust_blocks(&fs::read_to_string(page)?);
    }
    for source in ["README.md", "core/README.md", "docs"] {
        println!("cargo::rerun-if-changed=../../{source}");
    }
    let out = env::var("OUT_DIR").map_err(io::Error::other)?;
    fs::write(Path::new(&out).join("blocks.md"), blocks)
}

fn pages(root: &Path) -> io::Result<Vec<PathBuf>> {
    let mut pages = vec![root.join("README.md"), root.join("core/README.md")];
    for entry in fs::read_dir(root.join("docs"))? {
        pages.push(entry?.path());
    }
    pages.retain(|page| page.extension().is_some_and(|extension| extension == "md"));
    pages.sort();
    Ok(pages)
}

/// Only these: to rustdoc a block without a language is a program, too. Those that need a server are compiled, and not run.
fn rust_blocks(page: &str) -> String {
    let mut blocks = String::new();
    let mut lines = page.lines();
    while let Some(line) = lines.next() {
        if !line.starts_with("```") {
            continue;
        }
        let block: Vec<&str> = lines.by_ref().take_while(|line| !line.starts_with("```")).collect();
        if ["```rust", "```rust,no_run"].contains(&line) {
            let run = if block.iter().any(|line| line.contains("MemoryServer")) { "" } else { ",no_run" };
            blocks += &format!("```rust{run}\n{}\n```\n\n", block.join("\n"));
        }
    }
    blocks
}
