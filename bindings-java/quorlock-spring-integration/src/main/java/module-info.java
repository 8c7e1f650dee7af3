/** Spring Integration's LockRegistry on quorlock. */
@SuppressWarnings({"requires-automatic", "requires-transitive-automatic"}) // Spring has no module descriptors.
module quorlock.spring.integration {
    requires transitive quorlock.locks;
    requires transitive spring.integration.core;
    requires static org.jspecify;

    exports quorlock.spring.integration;
}
