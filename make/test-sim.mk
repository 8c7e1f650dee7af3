# The deterministic fault simulation and its mutants.

FIRST ?= 0
SEEDS ?= 400
FAST_SEEDS ?= 8
# The seeds from here on simulate the jobs of `quorlock run`.
FIRST_JOB_SEED := 1000000000
# Those from here on simulate scheduled jobs.
FIRST_SCHEDULED_SEED := 2000000000
# In those from here on, clients are closed while they work: with the usual programs, and with scheduled jobs.
FIRST_CLOSING_SEEDS := 800000000 2800000000
# In those from here on, connections are reset many times in a row.
FIRST_RECONNECT_SEED := 900000000
# In those from here on, a rate limit on a quorum is overloaded.
FIRST_FLOOD_SEED := 600000000
# In those from here on, a primary and one of its sentinels are cut off from the other servers.
FIRST_PARTITION_SEED := 500000000
# In those from here on, some clients have the same ID, as copies of a memory snapshot do: with the usual programs, and with both kinds of job.
FIRST_COPY_SEED := 400000000
FIRST_COPY_JOB_SEEDS := 1400000000 2400000000
# In those from here on, the locks are in a database. The range repeats among the seeds of both kinds of job.
FIRST_DATABASE_SEED := 700000000
FIRST_DATABASE_JOB_SEEDS := 1700000000 2700000000

.PHONY: sim
sim: ## run the deterministic fault simulation (SEEDS=400 FIRST=0), or trace one SEED
	tests/sim/cargo.sh run -- $(if $(SEED),show $(SEED) $(FAULTS),search $(FIRST) $(SEEDS))

# The simulation's flags come from a wrapper, and workspace-hack selects the features with which target/ci already has the dependencies.
ON_CI_DEPENDENCIES = RUSTC_WRAPPER=$(CURDIR)/tests/sim/rustc.sh cargo $(1) --quiet --profile ci -p quorlock-sim -p workspace-hack

# This runs the mutated copy of the core with no mutant active, which saves a second build.
.PHONY: test-sim
test-sim: setup-build # lint the simulation, and run its slow cases and SEEDS of it
	$(call ON_CI_DEPENDENCIES,clippy) --all-targets -- -D warnings
	$(MAKE) test-sim-cases CASE=slow::
	$(PYTHON) tests/sim/mutants.py --none search $(FIRST) $(SEEDS)
	$(PYTHON) tests/sim/mutants.py --none search $(FIRST_JOB_SEED) 60
	$(PYTHON) tests/sim/mutants.py --none search $(FIRST_SCHEDULED_SEED) 60
	for first in $(FIRST_CLOSING_SEEDS); do $(PYTHON) tests/sim/mutants.py --none search $$first 60 || exit; done
	$(PYTHON) tests/sim/mutants.py --none search $(FIRST_RECONNECT_SEED) 20
	$(PYTHON) tests/sim/mutants.py --none search $(FIRST_FLOOD_SEED) 20
	$(PYTHON) tests/sim/mutants.py --none search $(FIRST_PARTITION_SEED) 40
	$(PYTHON) tests/sim/mutants.py --none search $(FIRST_COPY_SEED) 60
	for first in $(FIRST_COPY_JOB_SEEDS); do $(PYTHON) tests/sim/mutants.py --none search $$first 10 || exit; done
	$(PYTHON) tests/sim/mutants.py --none search $(FIRST_DATABASE_SEED) 150
	for first in $(FIRST_DATABASE_JOB_SEEDS); do $(PYTHON) tests/sim/mutants.py --none search $$first 20 || exit; done

# Each simulated process keeps a file descriptor until all cases have ended.
.PHONY: test-sim-cases
test-sim-cases: setup-build # run the scripted cases on the simulated clock, except those in a `mod slow`, or all whose names contain CASE
	ulimit -Sn "$$(ulimit -Hn)"; $(call ON_CI_DEPENDENCIES,test) --test cases $(or $(CASE),-- --skip slow::) $(REQUIRE_MATCH)

.PHONY: test-sim-fast
test-sim-fast: setup-build # run a few seeds of the simulation (FAST_SEEDS=8) on a build that is quick to compile
	$(call ON_CI_DEPENDENCIES,build)
	$(or $(CARGO_TARGET_DIR),$(TARGET))/ci/quorlock-sim search 0 $(FAST_SEEDS)
	$(or $(CARGO_TARGET_DIR),$(TARGET))/ci/quorlock-sim search 800000001 1
	$(or $(CARGO_TARGET_DIR),$(TARGET))/ci/quorlock-sim search 700000001 2

.PHONY: test-mutants-build
test-mutants-build: setup-build # check that the mutated copy of the core compiles
	$(PYTHON) tests/sim/mutants.py --compiles

.PHONY: mutants
mutants: test-mutants # inject bugs into the core, and check that the simulation finds each
.PHONY: test-mutants
test-mutants: setup-build # the same as mutants
	$(PYTHON) tests/sim/mutants.py
