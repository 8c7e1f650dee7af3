/** Distributed locks with fencing tokens, fair waiting and automatic renewal. */
module quorlock {
    // Only fenced transactions need JDBC, and only the default System.Logger needs java.util.logging.
    requires static transitive java.sql;
    requires static java.logging;
    requires static org.jspecify;

    exports quorlock;
}
