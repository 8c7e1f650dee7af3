//! Tells which client a lease belongs to, so that `close` finds the leases that a Django transaction keeps.

use crate::client::Client;
use crate::lease::Lease;
use pyo3::prelude::*;

/// Whether `client` has acquired `lease`.
#[pyfunction]
pub fn has_acquired(client: &Client, lease: &Lease) -> bool {
    let lease = lease.core();
    client.0.lock(lease.name()).has_client_of(&lease)
}
