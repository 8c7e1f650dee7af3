package quorlock.conformance;

import java.time.Duration;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.Set;
import quorlock.Client;
import quorlock.Lease;

/**
 * One step of an actor.
 *
 * @param slot the slot for its lease, such as {@code a} or {@code a.2}
 * @param leases the leases of all actors, by slot
 */
record Step(String slot, String verb, Arguments arguments, Client client, Api api, Map<String, Lease> leases) {
    /** Implements a group of verbs for one actor. */
    interface Handler {
        Set<String> verbs();

        /** Returns a {@link Lease}, a {@link Fence}, a {@link Duration}, or a value whose string is what the scenario expects. */
        Object run(Step step);
    }

    /** The result of a step that returns only a fencing token. */
    record Fence(long value) {}

    Lease lease() {
        return leaseIn(slot);
    }

    Optional<Lease> within() {
        return arguments.string("within").map(this::leaseIn);
    }

    private Lease leaseIn(String name) {
        return Objects.requireNonNull(leases.get(name), name + " has no lease");
    }

    IllegalArgumentException unknown(String word) {
        return new IllegalArgumentException("unknown word in a step of " + slot + ": " + word);
    }
}
