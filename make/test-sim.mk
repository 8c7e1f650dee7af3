# The deterministic fault simulation and its mutants.

FIRST ?= 0
SEEDS ?= 400

.PHONY: sim
sim: ## run the deterministic fault simulation (SEEDS=400 FIRST=0), or trace one SEED
	tests/sim/cargo.sh run -- $(if $(SEED),show $(SEED) $(FAULTS),search $(FIRST) $(SEEDS))
# On the core that has the mutants in it, with none of them on: a second one would take as long again to compile.
.PHONY: test-sim
test-sim: setup-build ## lint the simulation, and run SEEDS of it
	tests/sim/cargo.sh clippy -- -D warnings
	$(PYTHON) tests/sim/mutants.py --none search $(FIRST) $(SEEDS)

.PHONY: mutants
mutants: test-mutants ## inject bugs into the core, and check that the simulation finds each
.PHONY: test-mutants
test-mutants: setup-build ## the same as mutants
	$(PYTHON) tests/sim/mutants.py
