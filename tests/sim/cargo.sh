#!/bin/bash
# Runs cargo for the simulation, from the root of the workspace. The flags select the simulated system, and make tokio's RNG seedable.
export RUSTFLAGS="--cfg quorlock_sim --cfg tokio_unstable"
exec cargo "$1" --quiet --profile sim -p quorlock-sim "${@:2}"
