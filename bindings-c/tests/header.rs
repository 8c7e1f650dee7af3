//! include/quorlock.h is what cbindgen makes of the sources, with this version in it.
//!
//! `QUORLOCK_BLESS=1 cargo test -p quorlock-c` regenerates it.

use std::path::Path;

/// The sources with something for the header, in the order in which a reader wants it.
const SOURCES: [&str; 34] = [
    "error.rs",
    "options.rs",
    "credentials.rs",
    "client_options.rs",
    "client.rs",
    "ping.rs",
    "request.rs",
    "lease.rs",
    "inspect.rs",
    "status.rs",
    "semaphore.rs",
    "rw_lock.rs",
    "within.rs",
    "reentrant.rs",
    "election.rs",
    "run_once.rs",
    "scheduled.rs",
    "job_record.rs",
    "atomic.rs",
    "transaction.rs",
    "replacement.rs",
    "value.rs",
    "gate.rs",
    "sql.rs",
    "rate_limit.rs",
    "completion.rs",
    "call.rs",
    "start.rs",
    "wanted.rs",
    "memory.rs",
    "stats.rs",
    "signals.rs",
    "log.rs",
    "version.rs",
];

#[test]
fn header_is_up_to_date() {
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    let header = package.join("../include/quorlock.h");
    let generated = generate(package);
    if std::env::var_os("QUORLOCK_BLESS").is_some() {
        std::fs::write(&header, &generated).unwrap();
    }
    let committed = std::fs::read_to_string(&header).unwrap_or_default();
    assert!(
        committed == generated,
        "include/quorlock.h differs from the sources: QUORLOCK_BLESS=1 cargo test -p quorlock-c"
    );
}

fn generate(package: &Path) -> String {
    let mut config = cbindgen::Config::from_file(package.join("cbindgen.toml")).unwrap();
    config.after_includes = config.after_includes.map(|macros| version_macros() + &macros);
    let builder = cbindgen::Builder::new().with_config(config);
    let builder = SOURCES.iter().fold(builder, |builder, file| builder.with_src(package.join("src").join(file)));
    let mut text = Vec::new();
    builder.generate().unwrap().write(&mut text);
    for_old_standards(&String::from_utf8(text).unwrap())
}

/// Without what C90 and C++98 do not know, where cbindgen leaves no choice.
fn for_old_standards(text: &str) -> String {
    let line = |line: &str| match line.split_once("//") {
        Some((code, note)) if !code.contains('*') => format!("{} /*{note} */\n", code.trim_end()),
        _ if line.starts_with("#define")
            && line.ends_with(|c: char| c.is_ascii_digit())
            && line.contains(" 429496729") =>
        {
            format!("{line}u\n")
        }
        _ => format!("{line}\n"),
    };
    let text: String = text.lines().map(line).collect();
    text.replace(",\n};", "\n};")
        .replace("defined(__cplusplus) ||", "(defined(__cplusplus) && __cplusplus >= 201103L) ||")
        .replace("__STDC_VERSION__ >= 202311L", "(defined(__STDC_VERSION__) && __STDC_VERSION__ >= 202311L)")
}

fn version_macros() -> String {
    format!(
        "\n/** The version of this header. quorlock_version() returns that of the library. */\n\
         #define QUORLOCK_VERSION \"{}\"\n\
         /** The major version, which increases with breaking changes. */\n\
         #define QUORLOCK_VERSION_MAJOR {}\n\
         /** The minor version. */\n\
         #define QUORLOCK_VERSION_MINOR {}\n\
         /** The patch version. */\n\
         #define QUORLOCK_VERSION_PATCH {}\n\n",
        env!("CARGO_PKG_VERSION"),
        env!("CARGO_PKG_VERSION_MAJOR"),
        env!("CARGO_PKG_VERSION_MINOR"),
        env!("CARGO_PKG_VERSION_PATCH"),
    )
}
