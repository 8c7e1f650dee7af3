package quorlock.conformance;

import java.time.Duration;
import java.util.ArrayDeque;
import java.util.Arrays;
import java.util.Deque;
import java.util.Iterator;
import java.util.List;
import java.util.Map;
import java.util.Set;
import quorlock.Replacement;

/** The {@code replace} step. */
final class ReplaceSteps implements Step.Handler {
    private final Deployment deployment;

    ReplaceSteps(Deployment deployment) {
        this.deployment = deployment;
    }

    @Override
    public Set<String> verbs() {
        return Set.of("replace");
    }

    @Override
    public Object run(Step step) {
        String key = step.arguments().next();
        String kindName = step.arguments().next();
        // Null is the only invalid kind that compiles.
        Replacement.Kind kind = Arrays.stream(Replacement.Kind.values()).filter(it -> Words.of(it).equals(kindName)).findAny().orElse(null);
        Duration ttl = step.arguments().duration("ttl").orElse(null);
        List<String> words = step.arguments().rest();
        Iterable<Object> items = () -> new Items(words, kind == Replacement.Kind.HASH || kind == Replacement.Kind.SORTED_SET);
        Replacement replacement = step.client().atomic().replace(key, kind).ttl(ttl);
        return step.api().call(() -> replacement.with(items), () -> replacement.withAsync(items));
    }

    /** Runs each {@code do} when the iteration reaches it. */
    private final class Items implements Iterator<Object> {
        private final Deque<String> words;
        private final boolean arePairs;
        private long next = 1;
        private long last;

        Items(List<String> words, boolean arePairs) {
            this.words = new ArrayDeque<>(words);
            this.arePairs = arePairs;
        }

        @Override
        public boolean hasNext() {
            while (next > last && !words.isEmpty() && words.getFirst().matches("(do|items)=.*")) {
                String[] sides = words.remove().split("=", 2);
                if (sides[0].equals("do")) {
                    deployment.runStep(sides[1], "");
                } else {
                    String[] ends = sides[1].split("\\.\\.", 2);
                    next = Long.parseLong(ends[0]);
                    last = Long.parseLong(ends[1]);
                }
            }
            return next <= last || !words.isEmpty();
        }

        @Override
        public Object next() {
            if (next <= last) {
                long number = next++;
                return arePairs ? Map.entry(number, number) : number;
            }
            byte[] first = Values.bytes(words.remove());
            return arePairs && !words.isEmpty() ? Map.entry(first, Values.bytes(words.remove())) : first;
        }
    }
}
