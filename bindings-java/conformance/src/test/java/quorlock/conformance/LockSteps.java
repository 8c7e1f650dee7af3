package quorlock.conformance;

import java.util.Optional;
import java.util.Set;
import quorlock.Lease;
import quorlock.Lock;

/** The steps that acquire a lock, a multi-lock, a read-write lock or permits. */
final class LockSteps implements Step.Handler {
    @Override
    public Set<String> verbs() {
        return Set.of("acquire", "try", "acquire-all", "try-all");
    }

    @Override
    public Object run(Step step) {
        Lock plain = step.arguments().lockOptions(target(step));
        Optional<Boolean> reentrant = step.arguments().onOff("reentrant");
        Lock lock = reentrant.map(plain::reentrant).orElse(plain).within(step.within().orElse(null));
        // The owner of a reentrant lock is a thread, so it has no asynchronous form.
        Api api = reentrant.orElse(false) ? Api.BLOCKING : step.api();
        if (step.verb().startsWith("acquire")) {
            return api.call(lock::acquire, lock::acquireAsync);
        }
        Optional<Lease> lease = api.call(lock::tryAcquire, lock::tryAcquireAsync);
        return lease.isPresent() ? lease.get() : "none";
    }

    private static Lock target(Step step) {
        Arguments arguments = step.arguments();
        String name = arguments.next();
        if (step.verb().endsWith("-all")) {
            return step.client().lockAll(Words.commaSeparated(name));
        }
        if (arguments.flag("rw=read")) {
            return step.client().rwLock(name).read();
        }
        if (arguments.flag("rw=write")) {
            return step.client().rwLock(name).write();
        }
        return arguments.integer("permits")
                .map(permits -> step.client().semaphore(name, permits))
                .map(semaphore -> arguments.integer("n").map(semaphore::permits).orElseGet(semaphore::permit))
                .orElseGet(() -> step.client().lock(name));
    }
}
