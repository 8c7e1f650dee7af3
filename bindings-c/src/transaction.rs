//! Optimistic transactions, step by step.

use crate::caller::Request;
use crate::client::quorlock_client;
use crate::error::{boundary, quorlock_status, status};
use crate::ffi::{Out, borrowed, byte_strings, output, owned, required, text, texts};
use crate::options::{QUORLOCK_DEFAULT, duration_or_max, read};
use crate::value::quorlock_value;
use core_::atomic::{Transaction, TransactionOptions};
use core_::{Result, Value};
use std::ffi::c_char;
use std::mem::MaybeUninit;

/// The retry limits of a transaction. Initialize with QUORLOCK_TRANSACTION_OPTIONS_INIT or quorlock_transaction_options_init.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct quorlock_transaction_options {
    /// sizeof(quorlock_transaction_options).
    pub size: usize,
    /// The maximum number of attempts, at least 1. Default: 100.
    pub max_attempts: u32,
    /// No attempt starts later than this after the first. QUORLOCK_FOREVER removes the limit. Default: 10000.
    pub wait_ms: u32,
}

/// Sets every field to its default, as QUORLOCK_TRANSACTION_OPTIONS_INIT does.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_transaction_options_init(
    options: Option<&mut MaybeUninit<quorlock_transaction_options>>,
) -> quorlock_status {
    status((), || {
        required("options", options)?.write(quorlock_transaction_options {
            size: size_of::<quorlock_transaction_options>(),
            max_attempts: QUORLOCK_DEFAULT,
            wait_ms: QUORLOCK_DEFAULT,
        });
        Ok(())
    })
}

/// # Safety
/// The pointer is NULL, or points to as many bytes as its `size` field states.
unsafe fn transaction_options(options: *const quorlock_transaction_options) -> Result<TransactionOptions> {
    // SAFETY: guaranteed by the caller.
    let Some(o) = (unsafe { read("options", options) })? else {
        return Ok(TransactionOptions::default());
    };
    Ok(TransactionOptions {
        max_attempts: Some(o.max_attempts).filter(|attempts| *attempts != QUORLOCK_DEFAULT),
        wait: if o.wait_ms == QUORLOCK_DEFAULT { None } else { Some(duration_or_max("wait_ms", o.wait_ms)?) },
    })
}

/// An optimistic transaction, whose writes take effect only if its keys have not changed.
pub struct quorlock_transaction(pub(crate) Transaction, pub(crate) Request);

impl quorlock_transaction {
    /// Returns a copy of the transaction for an operation to own, and the context to perform that in.
    fn parts(&self) -> (Transaction, &Request) {
        (self.0.clone(), &self.1)
    }
}

/// Creates an optimistic transaction that watches `n` keys. This makes no network call. `options` may be NULL.
///
/// Repeat these steps until `committed` is true: call quorlock_transaction_attempt, read and queue commands, and call
/// quorlock_transaction_commit. An attempt uses its own connection. Use a transaction from one thread at a time.
///
/// Returns QUORLOCK_INVALID for no keys, a duplicate key, an invalid option or a client for a quorum, or QUORLOCK_CLOSED.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_transaction_begin(
    client: Option<&quorlock_client>,
    keys: *const *const c_char,
    n: usize,
    options: *const quorlock_transaction_options,
    transaction: Option<&mut MaybeUninit<Option<Box<quorlock_transaction>>>>,
) -> quorlock_status {
    status(client, || {
        let transaction = output("transaction", transaction, None)?;
        // SAFETY: the caller passes `n` NUL-terminated strings.
        let keys = unsafe { texts("keys", keys, n) }?;
        // SAFETY: the caller passes NULL, or a struct that begins with its size.
        let options = unsafe { transaction_options(options) }?;
        let quorlock_client(client, request, _) = required("client", client)?;
        let begun = client.atomic().begin(keys, options)?;
        *transaction = Some(Box::new(quorlock_transaction(begun, request.clone())));
        Ok(())
    })
}

/// Starts the next attempt and begins watching the keys. A retry first pauses for a short random time. Commands queued by an
/// unfinished attempt are discarded.
///
/// Returns QUORLOCK_CONFLICT if max_attempts or wait_ms has run out; nothing was written, and quorlock_last_error_attempts has
/// the count. Other errors are QUORLOCK_UNAVAILABLE, QUORLOCK_REFUSED or QUORLOCK_CLOSED.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_transaction_attempt(transaction: Option<&quorlock_transaction>) -> quorlock_status {
    boundary(transaction, || {
        let (transaction, request) = required("transaction", transaction)?.parts();
        request.perform(async move { transaction.attempt().await }, Ok)
    })
}

/// Reads the string at `key` into `value`, which you must free. Its type is QUORLOCK_TYPE_NIL if the key does not exist. The
/// errors are those of quorlock_transaction_read.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_transaction_get(
    transaction: Option<&quorlock_transaction>,
    key: *const c_char,
    value: Option<&mut MaybeUninit<Option<Box<quorlock_value>>>>,
) -> quorlock_status {
    boundary(transaction, || {
        let value = Out::required("value", value, None)?;
        let (transaction, request) = required("transaction", transaction)?.parts();
        // SAFETY: the caller passes a NUL-terminated string.
        let key = unsafe { text("key", key) }?.to_owned();
        request.perform(async move { transaction.get(&key).await }, move |bytes| {
            value.set(Some(Box::new(bytes.map_or(Value::Nil, Value::Bytes).into())))
        })
    })
}

/// Runs a read-only command, such as HGETALL, and stores its reply in `value`, which you must free. `argv` has `argc` words,
/// starting with the command's name. `argvlen` has their lengths, or is NULL if they are NUL-terminated.
///
/// Returns QUORLOCK_INVALID if no attempt has started, or the command writes, blocks or changes the connection's state. After
/// QUORLOCK_REFUSED, such as for a key of the wrong type, the attempt continues. Other errors are QUORLOCK_UNAVAILABLE and
/// QUORLOCK_CLOSED.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_transaction_read(
    transaction: Option<&quorlock_transaction>,
    argc: usize,
    argv: *const *const c_char,
    argvlen: *const usize,
    value: Option<&mut MaybeUninit<Option<Box<quorlock_value>>>>,
) -> quorlock_status {
    boundary(transaction, || {
        let value = Out::required("value", value, None)?;
        // SAFETY: the caller passes `argc` strings, with their lengths or NUL-terminated.
        let command = owned(unsafe { byte_strings("argv", argc, argv, argvlen) }?);
        let (transaction, request) = required("transaction", transaction)?.parts();
        let read = async move { transaction.read(&borrowed(&command)).await };
        request.perform(read, move |reply| value.set(Some(Box::new(reply.into()))))
    })
}

/// Copies a command into the queue that quorlock_transaction_commit runs. This makes no network call. The arguments are those
/// of quorlock_transaction_read.
///
/// Returns QUORLOCK_INVALID if no attempt has started, or the command would end the transaction or change the connection's
/// state. Returns QUORLOCK_CLOSED if the client is closed.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_transaction_queue(
    transaction: Option<&quorlock_transaction>,
    argc: usize,
    argv: *const *const c_char,
    argvlen: *const usize,
) -> quorlock_status {
    // SAFETY: the caller passes `argc` strings, with their lengths or NUL-terminated.
    let command = || unsafe { byte_strings("argv", argc, argv, argvlen) };
    status(transaction, || required("transaction", transaction)?.0.queue(&command()?))
}

/// Runs the queued commands atomically if no watched key has changed, and sets `committed` to true. Otherwise it runs nothing
/// and sets `committed` to false, and you should start another attempt. An empty queue only checks the reads.
///
/// QUORLOCK_REFUSED with QUORLOCK_OUTCOME_PARTLY means that one command failed and others ran; Redis does not roll back. With
/// QUORLOCK_OUTCOME_UNKNOWN, all failed, but a script or function among them may have written. After
/// QUORLOCK_UNAVAILABLE, quorlock_last_error_outcome says whether the commands ran. Returns QUORLOCK_INVALID if no attempt has
/// started, or QUORLOCK_CLOSED.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_transaction_commit(
    transaction: Option<&quorlock_transaction>,
    committed: Option<&mut MaybeUninit<bool>>,
) -> quorlock_status {
    boundary(transaction, || {
        let committed = Out::required("committed", committed, false)?;
        let (transaction, request) = required("transaction", transaction)?.parts();
        request.perform_into(committed, async move { transaction.commit().await })
    })
}

/// Aborts the current attempt without running its queued commands. You can start another attempt.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_transaction_discard(transaction: Option<&quorlock_transaction>) -> quorlock_status {
    boundary(transaction, || {
        let (transaction, request) = required("transaction", transaction)?.parts();
        let discard = async move {
            transaction.discard().await;
            Ok(())
        };
        request.perform(discard, Ok)
    })
}

/// Returns the number of attempts started so far, or 0 for NULL.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_transaction_attempts(transaction: Option<&quorlock_transaction>) -> u32 {
    boundary(transaction, || Ok(required("transaction", transaction)?.0.attempts()))
}

/// Frees the transaction. An unfinished attempt is aborted without running its queued commands.
/// After a cancelled read, the transaction keeps its turn on its keys until you free it.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_transaction_free(transaction: Option<Box<quorlock_transaction>>) {
    boundary((), || {
        drop(transaction);
        Ok(())
    })
}
