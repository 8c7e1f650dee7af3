package quorlock.spring.boot;

import org.jspecify.annotations.Nullable;
import org.mockito.Mockito;
import org.mockito.internal.stubbing.InvocationContainerImpl;

/**
 * Recognizes the calls of Mockito's objects that run none of a bean's code, and so need no lock.
 *
 * <p>Ask only before reporting an error, because the first question starts Mockito's agent. Without a working Mockito, the answer is false.
 */
final class Mocks {
    private Mocks() {}

    /** A spy does not count, because it runs the real methods. */
    static boolean isMock(Object bean) {
        try {
            return Mockito.mockingDetails(bean).isMock() && !Mockito.mockingDetails(bean).isSpy();
        } catch (LinkageError | RuntimeException unavailable) {
            return false;
        }
    }

    /** Returns whether the next call only completes {@code doReturn(…).when(bean)}. Mockito has no public method for that. */
    static boolean isBeingStubbed(@Nullable Object bean) {
        try {
            return Mockito.mockingDetails(bean).getMockHandler().getInvocationContainer() instanceof InvocationContainerImpl calls
                    && calls.hasAnswersForStubbing();
        } catch (LinkageError | RuntimeException unavailableOrNoMock) {
            return false;
        }
    }
}
