package quorlock.spring.boot;

import java.io.FileNotFoundException;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.util.function.Consumer;
import org.jspecify.annotations.Nullable;
import org.springframework.core.io.Resource;
import org.springframework.core.io.ResourceLoader;
import org.springframework.util.ResourceUtils;
import quorlock.InvalidArgumentException;

/** Resolves {@code classpath:} and {@code file:} in the properties that name a file. */
record FileProperties(ResourceLoader resources) {
    /** Passes a path if there is one, because the client reloads a file that changes. An entry of a jar has only its content. */
    void set(String name, @Nullable String value, Consumer<String> path, Consumer<String> content) {
        if (value == null) {
            return;
        }
        String location = value.strip();
        if (!location.startsWith(ResourceUtils.CLASSPATH_URL_PREFIX) && !location.startsWith(ResourceUtils.FILE_URL_PREFIX)) {
            path.accept(value);
            return;
        }
        try {
            Resource resource = resources.getResource(location);
            if (!resource.isReadable()) {
                throw new FileNotFoundException("it is missing, or not a readable file");
            } else if (resource.isFile()) {
                path.accept(resource.getFile().getPath());
            } else {
                content.accept(resource.getContentAsString(StandardCharsets.UTF_8));
            }
        } catch (IOException error) {
            throw new InvalidArgumentException("quorlock." + name + " = \"" + location + "\": cannot be read: " + error.getMessage());
        }
    }
}
