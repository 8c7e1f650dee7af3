package quorlock.conformance;

import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import quorlock.Transaction;

/** The {@code transaction} step. */
final class TransactionSteps implements Step.Handler {
    private final Deployment deployment;

    /** What the last attempt has read. */
    record Result(String text, int attempts) {
        @Override
        public String toString() {
            return text;
        }
    }

    private static final class BodyFailure extends RuntimeException {
        private static final long serialVersionUID = 1;

        private final int attempt;

        BodyFailure(int attempt) {
            this.attempt = attempt;
        }
    }

    TransactionSteps(Deployment deployment) {
        this.deployment = deployment;
    }

    @Override
    public Set<String> verbs() {
        return Set.of("transaction");
    }

    @Override
    public Object run(Step step) {
        Arguments arguments = step.arguments();
        Transaction plain = step.client().atomic().transaction(Words.commaSeparated(arguments.next()));
        Transaction transaction =
                arguments.integer("max_attempts").map(plain::maxAttempts).orElse(plain).waitTime(arguments.duration("wait").orElse(null));
        List<String> parts = arguments.rest();
        try {
            return step.api().call(() -> transaction.call(tx -> runBody(tx, parts, Api.BLOCKING)),
                    () -> transaction.callAsync(tx -> CompletableFuture.completedFuture(runBody(tx, parts, Api.ASYNC))));
        } catch (BodyFailure failure) {
            return new Result("failed", failure.attempt);
        }
    }

    private Result runBody(Transaction.Attempt tx, List<String> parts, Api api) {
        List<String> read = new ArrayList<>();
        for (String part : parts) {
            String[] sides = part.split("=", 2);
            Object[] command = sides[0].equals("get") ? new Object[] {"GET", sides[1]} : command(sides[1]);
            switch (sides[0]) {
                case "get", "read" -> read.add(Values.show(api.call(() -> tx.read(command), () -> tx.readAsync(command))));
                case "queue" -> tx.queue(command);
                case "do", "once" -> {
                    if (sides[0].equals("do") || tx.attempt() == 1) {
                        deployment.runStep(sides[1], "");
                    }
                }
                case "fail" -> throw new BodyFailure(tx.attempt());
                default -> throw new IllegalArgumentException("unknown part: " + part);
            }
        }
        return new Result(read.isEmpty() ? "ok" : String.join(",", read), tx.attempt());
    }

    private static Object[] command(String text) {
        return Values.all(text.isBlank() ? List.of() : List.of(text.strip().split(" +", -1)));
    }
}
