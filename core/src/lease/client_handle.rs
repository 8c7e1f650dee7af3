//! The handle through which primitives reach their client. It outlives a fork, unlike the [`ClientState`] that it creates in each process.

use super::client_config::ClientConfig;
use super::client_state::ClientState;
use super::handle::Lease;
use super::handle::nesting::Within;
use crate::backend::{capability::Capability, connect};
use crate::error::{Error, ErrorKind, Result};
use crate::options::{ClientOptions, ClientSettings, HolderId, Role};
use crate::quorum::context::{ClientContext, closed_error};
use crate::runtime::{self, PerProcess, interrupt::InterruptMark, sync::Locked};
use futures_util::FutureExt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::{fmt, ops::Deref, sync::Arc, sync::Mutex, time::Duration};

#[derive(Clone)]
pub(crate) struct ClientHandle {
    inner: Arc<Inner>,
    /// Set if the handle is scoped to one request. The flag is whether that request was interrupted.
    request: Option<Arc<AtomicBool>>,
    /// The lease within which this handle acquires.
    pub within: Option<Within>,
}

struct Inner {
    config: Arc<ClientConfig>,
    state: PerProcess<ClientState>,
    closed: AtomicBool,
    /// Held to set `state` or `closed`, so that `close` either finds the state or prevents it.
    publishing: PerProcess<Mutex<()>>,
}

impl ClientHandle {
    /// Validates the configuration, but does not connect yet.
    pub(crate) fn new(urls: Vec<String>, options: ClientOptions) -> Result<ClientHandle> {
        ClientConfig::new(&urls, options).map(ClientHandle::with_config)
    }

    pub(crate) fn with_role(urls: Vec<String>, options: ClientOptions, role: Role) -> Result<ClientHandle> {
        let mut config = ClientConfig::new(&urls, options)?;
        Arc::get_mut(&mut config.settings).expect("the settings are not shared yet").role = role;
        Ok(ClientHandle::with_config(config))
    }

    fn with_config(config: ClientConfig) -> ClientHandle {
        let (state, publishing) = (PerProcess::new(), PerProcess::new());
        let inner = Inner { config: Arc::new(config), state, closed: AtomicBool::new(false), publishing };
        ClientHandle { inner: Arc::new(inner), request: None, within: None }
    }

    pub(crate) fn addresses(&self) -> Vec<String> {
        self.inner.config.addresses.iter().map(|address| address.location.to_string()).collect()
    }

    pub(crate) fn server_count(&self) -> usize {
        self.inner.config.addresses.len()
    }

    pub(crate) fn settings(&self) -> &ClientSettings {
        &self.inner.config.settings
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.inner.closed.load(Ordering::Acquire)
    }

    pub(crate) fn is_same_client(&self, other: &ClientHandle) -> bool {
        Arc::ptr_eq(&self.inner, &other.inner)
    }

    pub(crate) fn for_request(&self) -> ClientHandle {
        ClientHandle { request: Some(Arc::default()), ..self.clone() }
    }

    pub(crate) fn within(self, lease: &Lease) -> ClientHandle {
        ClientHandle { within: Some(Within::new(lease)), ..self }
    }

    /// Interrupts the waits of this handle's request, or all current waits if it has none.
    pub(crate) fn interrupt(&self) {
        self.request.as_ref().inspect(|interrupted| interrupted.store(true, Ordering::Release));
        match self.existing_state() {
            Some(state) if self.request.is_some() => state.interrupts.wake_waiters(),
            Some(state) => state.interrupts.interrupt_all(),
            None => {}
        }
    }

    /// Identifies the holder that this handle's calls work for, by its request or its lease.
    pub(crate) fn holder_ids(&self) -> impl Iterator<Item = HolderId> + use<> {
        let request = self.request.as_ref().map(|request| HolderId::Request(Arc::as_ptr(request).addr()));
        request.into_iter().chain(self.within.as_ref().map(|_| HolderId::Unknown))
    }

    /// Marks the start of a call, so that it can recognize the interrupts that apply to it.
    pub(crate) fn interrupt_mark(&self, state: &ClientState) -> InterruptMark {
        state.interrupts.mark(self.request.clone())
    }

    /// Runs `work` on the runtime, and adds `name` to its error.
    pub(crate) async fn run<T, F>(&self, name: &str, work: impl FnOnce(Arc<ClientState>) -> F) -> Result<T>
    where
        T: Send + 'static,
        F: Future<Output = Result<T>> + Send + 'static,
    {
        let state = self.state().map_err(|e| e.with_name(name))?.clone();
        runtime::run(Box::pin(work(state))).await.map_err(|e| e.with_name(name))
    }

    /// Rejects `feature` unless the backend has this capability.
    pub(crate) fn require(&self, capability: Capability, feature: &str) -> Result<()> {
        connect::require(&self.inner.config.addresses[0].location, capability, feature)
    }

    pub(crate) async fn close(&self, drain: Duration) -> Result<()> {
        let Some(client) = self.mark_closed() else { return Ok(()) };
        runtime::run_to_completion(Box::pin(client.close(drain).map(Ok))).await
    }

    /// Rejects new calls, and returns the state that is left to close in this process.
    pub(crate) fn mark_closed(&self) -> Option<Arc<ClientState>> {
        let _guard = self.inner.publishing.get_or_default().locked();
        self.inner.closed.store(true, Ordering::Release);
        self.existing_state().cloned()
    }

    /// Returns this process's state, if the client has been used here.
    pub(crate) fn existing_state(&self) -> Option<&Arc<ClientState>> {
        self.inner.state.get()
    }

    /// Returns this process's state, and creates it on first use. A client that is draining still returns it.
    pub(crate) fn state(&self) -> Result<&Arc<ClientState>> {
        match self.existing_state() {
            Some(state) if !(self.is_closed() && state.is_closed()) => Ok(state),
            None if !self.is_closed() => self.create_state(),
            _ => Err(closed_error()),
        }
    }

    #[cold]
    fn create_state(&self) -> Result<&Arc<ClientState>> {
        // The runtime starts first, because `on_large_stack` may use a thread that blocks all signals.
        runtime::process()?;
        let state = runtime::on_large_stack(|| self.inner.config.connect())?;
        // A process that a signal is ending refuses locks anyway, and an error must not end the program before the signal does.
        if !state.process.register(state.clone()) && !state.process.is_terminating() {
            return Err(Error::new(ErrorKind::Closed, "the interpreter is shutting down"));
        }
        let _guard = self.inner.publishing.get_or_default().locked();
        self.inner.state.get_or_init(|| if self.is_closed() { Err(closed_error()) } else { Ok(state.clone()) })
    }

    /// Like [`ClientHandle::state`], for operations that do not involve locks.
    pub(crate) fn context(&self) -> Result<ContextRef> {
        self.state().cloned().map(ContextRef)
    }
}

impl fmt::Debug for ClientHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").field("servers", &self.addresses()).field("closed", &self.is_closed()).finish()
    }
}

/// Keeps a client's connections open, and exposes only its [`ClientContext`].
#[derive(Clone)]
pub(crate) struct ContextRef(Arc<ClientState>);

impl Deref for ContextRef {
    type Target = ClientContext;

    fn deref(&self) -> &ClientContext {
        &self.0
    }
}

// `Client`, `Lock` and the other primitives were released as unwind safe, so programs use them inside `catch_unwind`.
impl std::panic::UnwindSafe for ClientHandle {}
impl std::panic::RefUnwindSafe for ClientHandle {}
