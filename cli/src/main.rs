//! The `quorlock` command.
// Rust's own entry point ignores SIGPIPE and reopens closed standard streams, which hides what the command should inherit.
#![cfg_attr(unix, no_main)]

#[cfg(unix)]
#[allow(unsafe_code)]
#[unsafe(no_mangle)]
extern "C" fn main(count: libc::c_int, values: *const *const libc::c_char) -> libc::c_int {
    use std::ffi::{CStr, OsStr};
    use std::os::unix::ffi::OsStrExt;

    #[cfg(target_env = "gnu")]
    if option_env!("QUORLOCK_BUILD_WITHOUT_NSS").is_some() {
        resolve_without_nss_modules();
    }
    // SAFETY: the C runtime passes `count` strings that live as long as the process.
    let argument = |index| unsafe { CStr::from_ptr(*values.add(index)) };
    let arguments = (1..count as usize).map(|index| OsStr::from_bytes(argument(index).to_bytes()).to_owned());
    quorlock_cli::main_standalone(arguments.collect()).into()
}

/// Limits host names to `/etc/hosts` and DNS, which are built into glibc. A static glibc crashes in the NSS modules of another version.
#[cfg(all(unix, target_env = "gnu"))]
#[allow(unsafe_code)]
fn resolve_without_nss_modules() {
    unsafe extern "C" {
        fn __nss_configure_lookup(database: *const libc::c_char, services: *const libc::c_char) -> libc::c_int;
    }
    // SAFETY: this is the signature in `nss.h`, and no other thread exists yet.
    unsafe { __nss_configure_lookup(c"hosts".as_ptr(), c"files dns".as_ptr()) };
}

#[cfg(not(unix))]
fn main() -> std::process::ExitCode {
    let launcher = Vec::from_iter(std::env::current_exe().map(Into::into));
    quorlock_cli::main(std::env::args_os().skip(1).collect(), &launcher).into()
}
