package quorlock.conformance;

import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Function;
import quorlock.Election;
import quorlock.LeaderWatch;
import quorlock.LockInfo;

/** The steps for leader elections. */
final class ElectionSteps implements Step.Handler {
    private final Map<String, LeaderWatch> watches = new ConcurrentHashMap<>();

    @Override
    public Set<String> verbs() {
        return Set.of("campaign", "leader", "watch", "run");
    }

    @Override
    public Object run(Step step) {
        Arguments arguments = step.arguments();
        Election election = arguments.lockOptions(step.client().election(arguments.next()))
                .lockDelay(arguments.duration("lock_delay").orElse(null));
        return switch (step.verb()) {
            case "campaign" -> step.api().call(election::campaign, election::campaignAsync);
            case "leader" -> {
                Function<LockInfo, Object> field = arguments.flag("term") ? ClientSteps::fence : ClientSteps::label;
                yield step.api().call(election::leader, election::leaderAsync).map(field).orElse("nobody");
            }
            case "watch" -> {
                LeaderWatch watch = watches.computeIfAbsent(election.name(), name -> election.watch());
                yield step.api().call(watch::next, watch::nextAsync).map(ClientSteps::label).orElse("nobody");
            }
            case "run" -> {
                List<String> endings = Words.commaSeparated(arguments.string("body").orElseThrow());
                yield new ElectionBody(step.client(), endings).run(election, step.api());
            }
            default -> throw step.unknown(step.verb());
        };
    }
}
