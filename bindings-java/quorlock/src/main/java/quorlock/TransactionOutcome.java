package quorlock;

/** What became of a {@linkplain Sql fenced transaction}. */
public enum TransactionOutcome {
    /** The database has confirmed the commit. */
    COMMITTED,
    /** Nothing was committed, so a retry is safe. */
    ROLLED_BACK,
    /** It may have committed: the reply was lost, or other code ends the transaction. Check your data before you retry. */
    UNKNOWN
}
