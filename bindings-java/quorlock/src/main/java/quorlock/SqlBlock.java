package quorlock;

import java.util.Optional;

/** The statements with which the database confirms that a body ends in the transaction that has claimed. */
record SqlBlock(String beforeCommit, String beforeRollback, int maxClaimAttempts, String mySqlProbe, String mySqlProbeError) {
    static SqlBlock of(String dialect) {
        Fields fields = Native.call("block.describe", dialect).fields();
        return new SqlBlock(fields.string(), fields.string(), fields.integer(), fields.string(), fields.string());
    }

    /**
     * What an error of the database means.
     *
     * @param ofCheck our error, if one of the block's statements has failed like this
     * @param afterEnd the outcome, if the body has failed like this and its transaction has ended
     * @param ofCommit the outcome, if the commit has failed like this
     */
    record Meaning(Optional<QuorlockException> ofCheck, TransactionOutcome afterEnd, TransactionOutcome ofCommit) {
        static Meaning of(Database database, Throwable error) {
            Fields fields = Native.call("block.failed", database.dialect, database.code(error), Database.message(error)).fields();
            return new Meaning(
                    fields.optional(Errors::read), fields.constant(TransactionOutcome.class), fields.constant(TransactionOutcome.class));
        }

        boolean transactionHasEnded() {
            return ofCheck.filter(InvalidArgumentException.class::isInstance).isPresent();
        }
    }
}
