#!/bin/bash
# cargo for the simulation, from the root of the workspace: the core on a simulated system, and a tokio whose chance has a seed.
export RUSTFLAGS="--cfg quorlock_sim --cfg tokio_unstable"
exec cargo "$1" --quiet --profile sim -p quorlock-sim "${@:2}"
