package example;

import org.springframework.stereotype.Component;

/** The protected resource of the Spring page. A write is one step of the work. */
@Component
public class Store {
    public boolean write(String key, long fence) {
        try {
            return Work.step(fence);
        } catch (InterruptedException error) {
            throw new IllegalStateException(error);
        }
    }
}
