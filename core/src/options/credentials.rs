//! Passwords and tokens, and the providers that return them when they change: a function of the program, or a file.

use super::text_file::read_text;
use crate::error::{Error, Result};
use once_cell::race::OnceBox;
use std::fmt;
use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

/// The longest user name or password. Entra ID tokens have a few kilobytes.
const MAX_SECRET_BYTES: usize = 64 * 1024;

/// A password or token, and optionally the user that it belongs to. `Debug` shows neither.
#[derive(Clone, PartialEq, Eq)]
pub struct Credentials {
    pub(crate) username: Option<String>,
    pub(crate) password: String,
}

impl Credentials {
    /// Creates credentials with their own user. A trailing newline is removed from both values.
    pub fn new(username: impl AsRef<str>, password: impl AsRef<str>) -> Credentials {
        Credentials { username: non_empty(username.as_ref()), ..Credentials::password(password) }
    }

    /// Creates credentials for the user in [`username`](crate::ClientBuilder::username) or in the URL.
    pub fn password(password: impl AsRef<str>) -> Credentials {
        Credentials { username: None, password: non_empty(password.as_ref()).unwrap_or_default() }
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials").finish_non_exhaustive()
    }
}

/// A string that `Debug` does not show.
#[derive(Clone)]
pub(crate) struct Secret(pub String);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(not shown)")
    }
}

pub(super) fn parse_secret(parameter: &str, value: Option<&str>) -> Result<Option<Secret>> {
    if value.is_some_and(|value| value.len() > MAX_SECRET_BYTES) {
        return Err(Error::invalid(parameter, "(not shown)", "must be at most 64 KiB"));
    }
    Ok(value.and_then(non_empty).map(Secret))
}

/// Removes the newline that files and commands leave at the end of a secret. An empty value counts as none.
fn non_empty(text: &str) -> Option<String> {
    Some(text.trim_end_matches(['\r', '\n'])).filter(|text| !text.is_empty()).map(str::to_owned)
}

/// Whether a password has whitespace that was probably not meant. It is sent as it is, because it may be right.
pub(crate) fn has_stray_whitespace(password: &str) -> bool {
    password.trim() != password || password.contains(['\r', '\n'])
}

/// A function that returns the current [`Credentials`], for passwords that rotate and tokens that expire.
///
/// The client calls it for new connections, after a rejected login, and once a minute while it is connected to Redis. Each call has a
/// thread of its own, so the function may block without delaying renewals. Open connections never wait for it.
///
/// If it fails or takes over 250 ms, a new connection uses the previous result. Without a usable result, a call waits up to 5 s, and then
/// fails with a retryable connection error.
#[derive(Clone)]
pub struct CredentialsProvider {
    /// The provider's name in messages.
    pub(crate) name: &'static str,
    pub(crate) call: Arc<dyn Fn(CredentialsRequest) + Send + Sync>,
    /// See [`has_stray_whitespace`]. It describes the latest password.
    pub(crate) has_stray_whitespace: Arc<AtomicBool>,
}

// `ClientOptions` and `Client` were released as unwind safe, and both contain a provider.
impl std::panic::UnwindSafe for CredentialsProvider {}
impl std::panic::RefUnwindSafe for CredentialsProvider {}

impl CredentialsProvider {
    /// Creates a provider from a blocking function. To run async code, call `tokio::runtime::Handle::block_on` in it.
    ///
    /// Errors and logs show only the type of the function's error, because its text may contain a secret.
    ///
    /// # Examples
    /// ```
    /// use quorlock::{Client, Credentials, CredentialsProvider};
    /// let provider = CredentialsProvider::new(|| std::env::var("REDIS_TOKEN").map(Credentials::password));
    /// let client = Client::builder("redis://app@localhost").credentials(provider).build()?;
    /// # Ok::<(), quorlock::Error>(())
    /// ```
    pub fn new<E>(function: impl Fn() -> Result<Credentials, E> + Send + Sync + 'static) -> CredentialsProvider {
        CredentialsProvider::with_request(move |request| match function() {
            Ok(credentials) => request.resolve(credentials),
            Err(_) => request.reject(format_args!("failed with {}", std::any::type_name::<E>())),
        })
    }

    /// Creates a provider from a function that answers each request later, from any thread.
    pub fn with_request(function: impl Fn(CredentialsRequest) + Send + Sync + 'static) -> CredentialsProvider {
        CredentialsProvider {
            name: "the credentials function",
            call: Arc::new(function),
            has_stray_whitespace: Arc::default(),
        }
    }

    /// The provider behind `password_file`. The path is made absolute, because a daemon changes its directory.
    pub(super) fn from_file(path: &Path) -> Result<CredentialsProvider> {
        let invalid = |error: io::Error| {
            Error::invalid("password_file", redact_path(path), format_args!("cannot be read: {error}"))
                .with_source(error)
        };
        // Opening a pipe could block, or consume its only content.
        match path.metadata().map_err(invalid)? {
            metadata if metadata.is_dir() => return Err(invalid(io::ErrorKind::IsADirectory.into())),
            metadata if metadata.is_file() => drop(File::open(path).map_err(invalid)?),
            _ => {}
        }
        let path = std::path::absolute(path).map_err(invalid)?;
        // A pipe is empty when it is read again.
        let piped = OnceBox::<Credentials>::new();
        let call = move |request: CredentialsRequest| match read_text(&path).map(Credentials::password) {
            Ok(credentials) if credentials.password.is_empty() => match piped.get() {
                Some(credentials) => request.resolve(credentials.clone()),
                None => request.reject(format_args!("{path:?} is empty")),
            },
            Ok(credentials) => {
                if !path.is_file() {
                    piped.get_or_init(|| Box::new(credentials.clone()));
                }
                request.resolve(credentials);
            }
            Err(error) => request.reject(format_args!("{path:?} cannot be read: {error}")),
        };
        Ok(CredentialsProvider { name: "password_file", ..CredentialsProvider::with_request(call) })
    }
}

impl fmt::Debug for CredentialsProvider {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CredentialsProvider").finish_non_exhaustive()
    }
}

/// Formats `path` only if it is certainly a path, because a password may have been passed by mistake.
pub(super) fn redact_path(path: &Path) -> String {
    let in_a_directory = path.parent().is_some_and(|directory| directory.file_name().is_some() && directory.is_dir());
    if in_a_directory || path.exists() { format!("{path:?}") } else { "(not shown)".to_owned() }
}

/// The credentials, or why there are none, in words that follow the provider's name.
pub(crate) type ProviderResult = Result<Credentials, String>;

/// One call of a [`CredentialsProvider`]. Dropping it unanswered fails the call.
pub struct CredentialsRequest(Option<Box<dyn FnOnce(ProviderResult) + Send>>);

impl CredentialsRequest {
    pub(crate) fn new(answer: impl FnOnce(ProviderResult) + Send + 'static) -> CredentialsRequest {
        CredentialsRequest(Some(Box::new(answer)))
    }

    /// Answers with the current credentials.
    pub fn resolve(mut self, credentials: Credentials) {
        let longest = credentials.password.len().max(credentials.username.as_ref().map_or(0, String::len));
        self.answer(if longest > MAX_SECRET_BYTES { Err("returned more than 64 KiB".into()) } else { Ok(credentials) });
    }

    /// Fails the call. `reason` follows "the credentials function" in errors and logs, so it must not contain a secret.
    pub fn reject(mut self, reason: impl fmt::Display) {
        self.answer(Err(reason.to_string()));
    }

    fn answer(&mut self, result: ProviderResult) {
        if let Some(answer) = self.0.take() {
            answer(result);
        }
    }
}

impl Drop for CredentialsRequest {
    fn drop(&mut self) {
        self.answer(Err(if std::thread::panicking() { "panicked" } else { "ended without a result" }.into()));
    }
}

impl fmt::Debug for CredentialsRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CredentialsRequest").finish_non_exhaustive()
    }
}
