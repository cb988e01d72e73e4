package io.github.redislock;

import io.github.redislock.internal.runtime.Log;
import io.github.redislock.testing.MemoryServer;

import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.beans.factory.support.DefaultListableBeanFactory;
import org.springframework.boot.context.logging.LoggingApplicationListener;
import org.springframework.boot.logging.LoggingSystem;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.data.redis.connection.jedis.JedisConnectionFactory;

import java.io.File;
import java.lang.ref.WeakReference;
import java.net.URL;
import java.net.URLClassLoader;
import java.util.ArrayList;
import java.util.List;
import java.util.logging.ConsoleHandler;
import java.util.logging.Level;
import java.util.logging.LogManager;
import java.util.logging.Logger;

/** Tests where a warning goes after the reset of java.util.logging with which a shutdown begins. */
@Timeout(120)
class ShutdownLogTest {
    private static final String CLASS_PATH = System.getProperty("java.class.path");

    /** Stands for Log4j's manager, which needs no handlers. */
    public static class OtherManager extends LogManager {}

    private static void prepareAsUnderBoot() {
        DefaultListableBeanFactory beans = new DefaultListableBeanFactory();
        beans.registerSingleton(LoggingApplicationListener.LOGGING_SYSTEM_BEAN_NAME, "");
        WithLockAutoConfiguration.shutdownLog().postProcessBeanFactory(beans);
    }

    static final class Program {
        private Program() {}

        public static void main(String[] arguments) {
            String setting = arguments[0];
            if (setting.equals("manager")) {
                System.setProperty("java.util.logging.manager", OtherManager.class.getName());
            }
            Logger logger = Logger.getLogger("io.github.redislock");
            switch (setting) {
                case "rootOff" -> logger.getParent().setLevel(Level.OFF);
                case "noHandlers" -> LogManager.getLogManager().reset();
                case "filter" -> logger.setFilter(record -> false);
                default -> logger.setUseParentHandlers(!setting.equals("detached"));
            }
            if (setting.equals("withoutSpring")) {
                new MemoryServer().close();
            } else {
                prepareAsUnderBoot();
            }
            if (setting.equals("offBefore")) {
                logger.setLevel(Level.OFF);
            }
            LogManager.getLogManager().reset();
            if (setting.equals("offAfter")) {
                logger.setLevel(Level.OFF);
            } else if (setting.equals("handler")) {
                logger.getParent().addHandler(new ConsoleHandler());
            }
            Log.warnNow("the event", logger.getName());
        }
    }

    @ParameterizedTest
    @CsvSource({
        "usual, 1, 1",
        "withoutSpring, 0, 0",
        "handler, 1, 0",
        "offBefore, 0, 0",
        "offAfter, 0, 0",
        "rootOff, 0, 0",
        "noHandlers, 0, 0",
        "filter, 0, 0",
        "detached, 0, 0",
        "manager, 0, 0"
    })
    void commonsLoggingGetsOnlyAWarningThatLacksAHandler(String setting, int all, int commons)
            throws Exception {
        try (ChildJvm child = startWithSimpleLog(Program.class, setting)) {
            child.assertExits(0);
            child.assertPrinted(all, "the event");
            child.assertPrinted(commons, "[WARN] redislock - the event");
        }
    }

    private static ChildJvm startWithSimpleLog(Class<?> program, String argument) throws Exception {
        String prefix = "org.apache.commons.logging.";
        return new ChildJvm(
                CLASS_PATH,
                "-D" + prefix + "LogFactory=" + prefix + "impl.LogFactoryImpl",
                "-D" + prefix + "Log=" + prefix + "impl.SimpleLog",
                program.getName(),
                argument);
    }

    /** Deploys the library several times, each time in a new class loader. */
    static final class Container {
        private Container() {}

        @SuppressWarnings("PMD.DoNotCallGarbageCollectionExplicitly") // It is the test's subject.
        public static void main(String[] arguments) throws Exception {
            Logger logger = Logger.getLogger("io.github.redislock");
            logger.addHandler(new ConsoleHandler());
            logger.setUseParentHandlers(false);
            List<WeakReference<Class<?>>> undeployed =
                    List.of(new WeakReference<>(deploy()), new WeakReference<>(deploy()));
            Class<?> older = deploy();
            Class<?> newest = deploy();
            ServerProcess.waitUntil(
                    "the undeployed copies are collected",
                    () -> {
                        System.gc();
                        return undeployed.stream().allMatch(log -> log.refersTo(null));
                    });

            Class<?> log = arguments[0].equals("older") ? older : newest;
            warn(log, "before the shutdown");
            logger.setUseParentHandlers(true);
            LogManager.getLogManager().reset();
            warn(log, "during the shutdown");
        }

        /** Returns the deployment's copy of {@link Log}. */
        @SuppressWarnings("PMD.CloseResource") // The deployment goes on loading classes.
        private static Class<?> deploy() throws Exception {
            List<URL> jars = new ArrayList<>();
            for (String entry : CLASS_PATH.split(File.pathSeparator)) {
                jars.add(new File(entry).toURI().toURL());
            }
            ClassLoader loader =
                    new URLClassLoader(
                            jars.toArray(URL[]::new), ClassLoader.getPlatformClassLoader());
            Class<?> log = loader.loadClass(Log.class.getName());
            log.getMethod("prepareForShutdown").invoke(null);
            return log;
        }

        private static void warn(Class<?> log, String event) throws Exception {
            Thread.currentThread().setContextClassLoader(log.getClassLoader());
            log.getMethod("warnNow", String.class, String.class).invoke(null, event, "its cause");
        }
    }

    @ParameterizedTest
    @ValueSource(strings = {"newest", "older"})
    void undeployedCopiesAreCollectedAndARunningOneWarnsOnce(String deployment) throws Exception {
        try (ChildJvm child = startWithSimpleLog(Container.class, deployment)) {
            child.assertExits(0);
            child.assertPrinted(1, "before the shutdown");
            child.assertPrinted(1, "during the shutdown");
        }
    }

    static final class LateProgram {
        private LateProgram() {}

        public static void main(String[] arguments) {
            if (arguments[0].equals("import")) {
                new AnnotationConfigApplicationContext(WithLockAutoConfiguration.class).close();
            } else if (arguments[0].equals("none")) {
                System.setProperty(LoggingSystem.SYSTEM_PROPERTY, LoggingSystem.NONE);
                prepareAsUnderBoot();
            } else {
                // The factory is not started, so nothing connects.
                new SpringConnector(new JedisConnectionFactory()).close();
            }
            System.setProperty("java.util.logging.manager", OtherManager.class.getName());
            System.out.println(LogManager.getLogManager().getClass().getName());
        }
    }

    @ParameterizedTest
    @ValueSource(strings = {"import", "connector", "none"})
    void aProgramWithoutBootsLoggingCanConfigureLoggingLater(String use) throws Exception {
        try (ChildJvm child = new ChildJvm(CLASS_PATH, LateProgram.class.getName(), use)) {
            child.assertExits(0);
            child.assertPrinted(1, OtherManager.class.getName());
        }
    }

    @Test
    void commonsLoggingIsOptional() throws Exception {
        String classPath = CLASS_PATH.replace("commons-logging", "absent");
        try (ChildJvm child = new ChildJvm(classPath, ResetProgram.class.getName())) {
            child.assertExits(0);
        }
    }

    static final class ResetProgram {
        private ResetProgram() {}

        public static void main(String[] arguments) {
            Log.prepareForShutdown();
            LogManager.getLogManager().reset();
            Log.warnNow("the event", "its cause");
        }
    }

    static final class BareProgram {
        private BareProgram() {}

        public static void main(String[] arguments) {
            Log.prepareForShutdown();
            Log.warnNow("the event", "its cause");
        }
    }

    @Test
    void javaUtilLoggingIsOptional() throws Exception {
        try (ChildJvm child =
                new ChildJvm(
                        CLASS_PATH, "--limit-modules=java.base", BareProgram.class.getName())) {
            child.assertExits(0);
            child.assertPrinted(1, "the event");
        }
    }
}
