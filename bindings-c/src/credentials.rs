//! The program's function that supplies rotating credentials.

use crate::cancel;
use crate::error::{quorlock_status, status};
use crate::ffi::{User, optional_text, required, text};
use core_::{Credentials, CredentialsProvider};
use std::ffi::{c_char, c_int, c_void};

/// Receives the result of a quorlock_credentials_fn. It is valid only during that call.
pub struct quorlock_credentials(Option<Credentials>);

/// Supplies the current credentials: call quorlock_credentials_set and return 0, or return any other number on failure.
///
/// The client calls it for new connections, after a rejected login, and once a minute on Redis. Each call has a library thread of
/// its own, so it may block without delaying renewals. If a call hangs, a later one may run concurrently. It must not throw a C++
/// exception, or use the client that called it.
pub type quorlock_credentials_fn =
    Option<unsafe extern "C" fn(user: *mut c_void, credentials: *mut quorlock_credentials) -> c_int>;

/// Frees the argument of a quorlock_credentials_fn once that can no longer be called, which may be after quorlock_client_free has
/// returned. It is also called if quorlock_client_new rejects a URL or an option's value. It runs at most once, on any thread, and
/// must not block.
pub type quorlock_credentials_free_fn = Option<unsafe extern "C" fn(user: *mut c_void)>;

/// Sets the result of a quorlock_credentials_fn. The strings are copied. A NULL `username` selects the user in the client's
/// options or URL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_credentials_set(
    credentials: Option<&mut quorlock_credentials>,
    username: *const c_char,
    password: *const c_char,
) -> quorlock_status {
    status((), || {
        let credentials = required("credentials", credentials)?;
        // SAFETY: the caller passes NULL or NUL-terminated strings.
        let (username, password) = unsafe { (optional_text("username", username)?, text("password", password)?) };
        credentials.0 = Some(Credentials::new(username.unwrap_or_default(), password));
        Ok(())
    })
}

/// The user's pointer, which is freed when the last call of the provider is over.
struct Argument(User, quorlock_credentials_free_fn);

impl Drop for Argument {
    fn drop(&mut self) {
        if let Some(free) = self.1 {
            // SAFETY: the caller guarantees the function's type. Nothing uses the pointer afterwards.
            unsafe { free(self.0.pointer()) }
        }
    }
}

pub(crate) fn provider(
    function: quorlock_credentials_fn,
    user: *mut c_void,
    free: quorlock_credentials_free_fn,
) -> Option<CredentialsProvider> {
    let (function, argument) = (function?, Argument(User::new(user), free));
    Some(CredentialsProvider::with_request(move |request| {
        // Makes the closure own the whole argument, and not only its pointer.
        let Argument(user, _) = &argument;
        let mut result = quorlock_credentials(None);
        cancel::disable();
        // SAFETY: the caller guarantees the function's type. The result outlives the call.
        match (unsafe { function(user.pointer(), &mut result) }, result.0) {
            (0, Some(credentials)) => request.resolve(credentials),
            (0, None) => request.reject("returned 0 without a successful quorlock_credentials_set"),
            (code, _) => request.reject(format_args!("returned {code}")),
        }
    }))
}
