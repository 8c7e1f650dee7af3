package quorlock.conformance;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import quorlock.LockOptions;

/** The words after a step's verb. Each is consumed when it is read, so that the runner cannot ignore one unnoticed. */
final class Arguments {
    private final List<String> unread;

    Arguments(List<String> words) {
        unread = new ArrayList<>(words);
    }

    /** Returns the next positional argument. Read these before the options. */
    String next() {
        return unread.remove(0);
    }

    Optional<String> nextIfAny() {
        return unread.isEmpty() ? Optional.empty() : Optional.of(next());
    }

    /** Returns all words that are left. Read the options before these. */
    List<String> rest() {
        List<String> rest = List.copyOf(unread);
        unread.clear();
        return rest;
    }

    boolean flag(String word) {
        return unread.remove(word);
    }

    Optional<String> string(String option) {
        Optional<String> found = unread.stream().filter(word -> word.startsWith(option + "=")).findFirst();
        found.ifPresent(unread::remove);
        return found.map(word -> word.substring(option.length() + 1));
    }

    Optional<Long> number(String option) {
        return string(option).map(Long::valueOf);
    }

    Optional<Integer> integer(String option) {
        return string(option).map(Integer::valueOf);
    }

    Optional<Duration> duration(String option) {
        return number(option).map(Duration::ofMillis);
    }

    Optional<Boolean> onOff(String option) {
        return string(option).map("on"::equals);
    }

    /** Applies the options that locks, elections and jobs share. */
    <S extends LockOptions<S>> S lockOptions(S target) {
        S result = duration("ttl").map(target::ttl).orElse(target);
        result = flag("wait=forever") ? result.waitForever() : duration("wait").map(result::waitTime).orElse(result);
        result = onOff("renew").map(result::renew).orElse(result);
        result = duration("max_hold").map(result::maxHold).orElse(result);
        return string("label").map(result::label).orElse(result);
    }

    void assertAllRead() {
        assertEquals(List.of(), unread, "unknown arguments");
    }
}
