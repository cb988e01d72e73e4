package io.github.redislock.internal.adapter;

import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.redislock.LockException;

import org.junit.jupiter.api.Test;

/** Runs with every version of the table. */
class PrivateNameTest {
    @Test
    void theClientsHaveEveryNameThatIsRequired() throws Exception {
        assertNamesExist(false);
    }

    @Test
    void springHasEveryNameThatIsRequired() throws Exception {
        assertNamesExist(true);
    }

    @Test
    void aMissingNameIsNamed() {
        LockException failure =
                assertThrows(
                        LockException.class,
                        () -> PrivateName.SPRING_LETTUCE_CLIENT.call(new Object()));
        assertTrue(failure.getMessage().contains("createClient()"), failure::toString);
    }

    private static void assertNamesExist(boolean ofSpring) throws ClassNotFoundException {
        for (PrivateName name : PrivateName.values()) {
            if (name.need == PrivateName.Need.REQUIRED
                    && name.name().startsWith("SPRING_") == ofSpring) {
                assertTrue(name.existsIn(Class.forName(name.owner)), name::toString);
            }
        }
    }
}
