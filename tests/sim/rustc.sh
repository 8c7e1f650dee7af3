#!/bin/sh
# A RUSTC_WRAPPER that adds the flags of cargo.sh. Unlike RUSTFLAGS, it does not make cargo rebuild every dependency, so the simulation can
# reuse those in target/ci. Only tokio and the core read the flags, and cargo keeps them apart from the usual builds: here, tokio has the
# feature `test-util`, and the core depends on it.
exec "$@" --cfg quorlock_sim --cfg tokio_unstable
