package example;

/** The protected resource. The tests provide it. */
public interface Store {
    void write(String key, long fence);
}
