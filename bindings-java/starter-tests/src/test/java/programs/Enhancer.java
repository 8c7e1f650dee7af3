package programs;

import java.io.InputStream;
import java.lang.invoke.MethodHandles;
import java.util.List;
import org.hibernate.bytecode.enhance.spi.DefaultEnhancementContext;
import org.hibernate.bytecode.internal.BytecodeProviderInitiator;

/** Does to one entity what Hibernate's build plugin does, whose name differs between its versions. */
final class Enhancer {
    private static Class<?> meter;

    public interface Readings extends Application.Argument {
        int getTotal();

        void setTotal(int total);

        int getVisits();

        void setVisits(int visits);

        String getNote();

        List<String> getTags();
    }

    private Enhancer() {}

    static synchronized Class<?> defineMeter() {
        if (meter == null) {
            try (InputStream file = Enhancer.class.getResourceAsStream("Meter.class")) {
                var enhancer = BytecodeProviderInitiator.buildDefaultBytecodeProvider().getEnhancer(new DefaultEnhancementContext());
                meter = MethodHandles.lookup().defineClass(enhancer.enhance("programs.Meter", file.readAllBytes()));
            } catch (java.io.IOException | IllegalAccessException error) {
                throw new IllegalStateException(error);
            }
        }
        return meter;
    }
}
