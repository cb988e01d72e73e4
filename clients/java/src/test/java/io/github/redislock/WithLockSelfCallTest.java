package io.github.redislock;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import io.github.redislock.testing.MemoryServer;
import io.github.redislock.testing.MemoryServerConfiguration;

import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.beans.factory.FactoryBean;
import org.springframework.beans.factory.InitializingBean;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.beans.factory.support.RootBeanDefinition;
import org.springframework.context.ApplicationContext;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Lazy;
import org.springframework.context.event.EventListener;
import org.springframework.core.NestedExceptionUtils;
import org.springframework.scheduling.annotation.Scheduled;

import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.util.ArrayList;
import java.util.List;
import java.util.RandomAccess;
import java.util.function.Consumer;
import java.util.function.Function;
import java.util.stream.Stream;

/**
 * Tests which calls of a bean's own {@code @WithLock} method fail the start. Runs with every tested
 * version of Spring.
 */
@Timeout(120)
class WithLockSelfCallTest {
    private final AnnotationConfigApplicationContext context =
            new AnnotationConfigApplicationContext();

    /** Marks a bean class that must fail at start-up. The value names the caller of sell. */
    @Retention(RetentionPolicy.RUNTIME)
    @interface Refused {
        String value();
    }

    /** Marks a correct bean class, whose {@link Runnable#run} makes one sale under the lock. */
    @Retention(RetentionPolicy.RUNTIME)
    @interface Correct {}

    /** Records the keys that are locked during each sale. */
    public static class Till {
        final List<List<String>> sales = new ArrayList<>();
        @Autowired MemoryServer server;

        public void ring() {
            sales.add(server.heldKeys());
        }
    }

    public static class Stock {
        @Autowired protected Till till;

        @WithLock("#{#id}")
        public void sell(String id) {
            till.ring();
        }
    }

    @Refused("sellAll")
    static class Loops {
        @Autowired Till till;

        @WithLock("#{#id}")
        public void sell(String id) {
            till.ring();
        }

        public void sellAll(List<String> ids) {
            for (String id : ids) {
                sell(id);
            }
        }
    }

    @Refused("sellAll")
    static class InheritsTheFault extends Loops {}

    /** The compiler gives this class a bridge for each method of its hidden superclass. */
    @Refused("sellAll")
    public static class PublishesTheFault extends Loops {}

    @Refused("sellAll")
    static class UsesALambda extends Stock {
        public void sellAll(List<String> ids) {
            ids.forEach(id -> sell(id.strip()));
        }
    }

    @Refused("sellAll")
    static class UsesAReference extends Stock {
        public void sellAll(List<String> ids) {
            ids.forEach(this::sell);
        }
    }

    @Refused("sellOne")
    static class CallsSuper extends Stock {
        public void sellOne() {
            super.sell("a");
        }
    }

    @Refused("sellMany")
    static class UsesHelpers extends Stock {
        public void sellMany(int count) {
            if (count > 0) {
                sellOne();
                sellMany(count - 1);
            }
        }

        private void sellOne() {
            sell("a");
        }
    }

    @Refused("accept")
    static class HasABridge extends Stock implements Consumer<String> {
        @Override
        public void accept(String id) {
            sell(id);
        }
    }

    @Refused("tick")
    static class HasAPrivateJob extends Stock {
        @Scheduled(fixedDelay = 1000)
        @SuppressWarnings("PMD.UnusedPrivateMethod") // A scheduler calls it.
        private void tick() {
            sell("a");
        }
    }

    @Refused("the constructor")
    static class KeepsAReference extends Stock {
        final Consumer<String> handler = this::sell;
    }

    @Refused("afterPropertiesSet")
    static class SellsAtTheStart extends Stock implements InitializingBean {
        @Override
        public void afterPropertiesSet() {
            sell("a");
        }
    }

    @Refused("sellOne")
    static class UsesAnAnonymousClass extends Stock {
        public void sellOne() {
            new Runnable() {
                @Override
                public void run() {
                    sell("a");
                }
            }.run();
        }
    }

    @Refused("sellOne")
    static class NestsAnonymousClasses extends Stock {
        public void sellOne() {
            new Runnable() {
                @Override
                public void run() {
                    new Runnable() {
                        @Override
                        public void run() {
                            sell("a");
                        }
                    }.run();
                }
            }.run();
        }
    }

    @Refused("the constructor")
    static class KeepsAnAnonymousClass extends Stock {
        final Runnable step =
                new Runnable() {
                    @Override
                    public void run() {
                        sell("a");
                    }
                };
    }

    @Refused("sellOne")
    static class OverridesAHookInAnAnonymousClass extends Stock {
        public void sellOne() {
            new Template<String>() {
                @Override
                protected void sell(String id) {
                    OverridesAHookInAnAnonymousClass.this.sell(id);
                }
            }.execute("a");
        }
    }

    interface Job extends Runnable {}

    @Refused("sellOne")
    static class ImplementsAnInheritedMethodInAnInnerClass extends Stock {
        class Step implements Job {
            @Override
            public void run() {
                work();
            }

            private void work() {
                sell("a");
            }
        }

        public Runnable sellOne() {
            return new Step();
        }
    }

    @Refused("sellOne")
    static class UsesALambdaInALocalClass extends Stock {
        public void sellOne() {
            class Step {
                void work() {
                    List.of("a").forEach(id -> sell(id.strip()));
                }
            }
            new Step().work();
        }
    }

    abstract static class Template<T> {
        public void execute(T id) {
            sell(id);
        }

        protected abstract void sell(T id);
    }

    @Refused("execute")
    static class AnnotatesAHook extends Template<String> {
        @Autowired Till till;

        @Override
        @WithLock("#{#id}")
        protected void sell(String id) {
            till.ring();
        }
    }

    public interface Shop {
        @WithLock("#{#id}")
        void sell(String id);

        default void sellOne() {
            sell("a");
        }
    }

    @Refused("sellOne")
    static class InheritsADefault implements Shop {
        @Autowired Till till;

        @Override
        public void sell(String id) {
            till.ring();
        }
    }

    /** Follows the error's first remedy. */
    @Correct
    static class CallsAnotherBean implements Runnable {
        @Autowired Stock stock;

        @Bean
        static Stock stock() {
            return new Stock();
        }

        @Override
        public void run() {
            stock.sell("a");
        }
    }

    static class Plan implements Runnable {
        @Override
        public void run() {
            step();
        }

        protected void step() {
            // A plan without a shop has nothing to do.
        }
    }

    @Correct
    static class SharesItsSuperclassWithAnAnonymousClass extends Plan {
        @Autowired Till till;

        @Override
        @WithLock("a")
        public void run() {
            super.run();
        }

        @Override
        @WithLock("a")
        protected void step() {
            till.ring();
        }

        public void rehearseTwice() {
            new Plan() {
                @Override
                public void run() {
                    super.run();
                    super.run();
                }
            }.run();
        }
    }

    /** The check cannot see that {@link Facade} locks for this bean. */
    @Refused("sellAll")
    static class ReliesOnAFacade extends Stock {
        public void sellAll(List<String> ids) {
            ids.forEach(this::sell);
        }
    }

    /** Follows the error's second remedy. */
    static class SharesAPrivateMethod {
        @Autowired Till till;

        @WithLock("#{#id}")
        public void sell(String id) {
            ring();
        }

        public void sellAll(List<String> ids) {
            ids.forEach(id -> ring());
        }

        private void ring() {
            till.ring();
        }
    }

    @Correct
    static class CallsAGenericListener implements Runnable {
        @Autowired Consumer<String> listener;

        @Bean
        static GenericListener listener() {
            return new GenericListener();
        }

        @Override
        public void run() {
            listener.accept("a");
        }
    }

    static class GenericListener implements Consumer<String> {
        @Autowired Till till;

        @Override
        @EventListener
        @WithLock("#{#id}")
        public void accept(String id) {
            till.ring();
        }
    }

    @Correct
    static class Facade implements Runnable {
        @Autowired RedisLocks locks;
        @Autowired SharesAPrivateMethod stock;

        @Bean
        static SharesAPrivateMethod stock() {
            return new SharesAPrivateMethod();
        }

        @Override
        public void run() {
            locks.getMultiLock(List.of("a")).run(() -> stock.sellAll(List.of("a")));
        }
    }

    @Correct
    static class LocksAListByHand extends Stock implements Runnable {
        @Autowired RedisLocks locks;

        @Override
        public void run() {
            List<String> ids = List.of("a");
            locks.getMultiLock(ids).run(() -> ids.forEach(this::sell));
        }
    }

    @Correct
    static class LocksInAHelper extends Stock implements Runnable {
        @Autowired RedisLocks locks;

        @Override
        public void run() {
            locked(() -> sell("a"));
        }

        private void locked(Runnable work) {
            locks.get("a").run(work::run);
        }
    }

    @Correct
    static class LocksInAnOverride extends Loops implements Runnable {
        @Override
        @WithLock("a")
        public void sellAll(List<String> ids) {
            super.sellAll(ids);
        }

        @Override
        @WithLock("a")
        public void run() {
            sellAll(List.of("a"));
        }
    }

    @Correct
    static class ReplacesTheCaller extends Loops implements Runnable {
        @Autowired @Lazy ReplacesTheCaller self;

        @Override
        public void sellAll(List<String> ids) {
            ids.forEach(self::sell);
        }

        @Override
        public void run() {
            sellAll(List.of("a"));
        }
    }

    @Correct
    static class HasAPublicHelper extends Stock implements Runnable, Consumer<String> {
        @Override
        @WithLock("a")
        public void run() {
            accept("a");
        }

        @Override
        public void accept(String id) {
            sell(id);
        }
    }

    @Correct
    static class InjectsItself extends Stock implements Runnable {
        @Autowired @Lazy InjectsItself self;

        @Override
        public void run() {
            self.sell("a");
        }
    }

    @Correct
    static class LooksItselfUp extends Stock implements Runnable {
        @Autowired ObjectProvider<LooksItselfUp> self;

        @Override
        public void run() {
            self.getObject().sell("a");
        }
    }

    @Correct
    static class GetsItselfInALambda extends Stock implements Runnable {
        @Autowired ObjectProvider<GetsItselfInALambda> self;

        @Override
        public void run() {
            self.ifAvailable(proxy -> proxy.sell("a"));
        }
    }

    @Correct
    static class UsesAnInnerClassUnderItsLock extends Stock implements Runnable {
        @Override
        @WithLock("a")
        public void run() {
            new Runnable() {
                @Override
                public void run() {
                    sell("a");
                }
            }.run();
        }
    }

    @Correct
    static class CallsAPublicHelperFromAnInnerClass extends Stock implements Runnable {
        public void helper() {
            sell("a");
        }

        @Override
        @WithLock("a")
        public void run() {
            new Runnable() {
                @Override
                public void run() {
                    helper();
                }
            }.run();
        }
    }

    @Correct
    static class LocksAroundAnInnerClass extends Stock implements Runnable {
        @Autowired RedisLocks locks;

        @Override
        public void run() {
            Runnable step =
                    new Runnable() {
                        @Override
                        public void run() {
                            sell("a");
                        }
                    };
            locks.get("a").run(step::run);
        }
    }

    @Correct
    static class LocksInsideAnInnerClass extends Stock implements Runnable {
        @Autowired RedisLocks locks;

        @Override
        public void run() {
            new Runnable() {
                @Override
                public void run() {
                    locks.get("a").run(() -> sell("a"));
                }
            }.run();
        }
    }

    @Correct
    static class UsesItsProxyInAnInnerClass extends Stock implements Runnable {
        @Autowired @Lazy UsesItsProxyInAnInnerClass self;

        @Override
        public void run() {
            new Runnable() {
                @Override
                public void run() {
                    self.sell("a");
                }
            }.run();
        }
    }

    @Correct
    static class GetsItselfInAnInnerClass extends Stock implements Runnable {
        @Autowired ObjectProvider<GetsItselfInAnInnerClass> self;

        @Override
        public void run() {
            self.ifAvailable(
                    new Consumer<>() {
                        @Override
                        public void accept(GetsItselfInAnInnerClass proxy) {
                            proxy.sell("a");
                        }
                    });
        }
    }

    @Correct
    static class SellsInOnlyOneMethodOfAnInnerClass extends Stock implements Runnable {
        class Cart implements RandomAccess {
            public int size() {
                return 1;
            }

            public void buy() {
                sell("a");
            }
        }

        public int size() {
            return new Cart().size();
        }

        @Override
        @WithLock("a")
        public void run() {
            new Cart().buy();
        }
    }

    @Correct
    static class HasAnInnerMethodOfTheSameName extends Stock implements Runnable {
        class Journal {
            String sell(String id) {
                return id;
            }
        }

        public String note() {
            return new Journal().sell("a");
        }

        @Override
        @WithLock("a")
        public void run() {
            sell("a");
        }
    }

    @Retention(RetentionPolicy.RUNTIME)
    @WithLock("a")
    @interface LocksA {}

    @Correct
    static class DeclaresAnInnerBeanThatLocks extends Stock implements Runnable {
        @Autowired ApplicationContext application;

        class Step implements Job {
            @Override
            @LocksA
            public void run() {
                sell("a");
            }
        }

        @Bean
        Job step() {
            return new Step();
        }

        @Override
        public void run() {
            application.getBean(Job.class).run();
        }
    }

    abstract static class Repository {
        public abstract void save(String id);

        public void saveAll(List<String> ids) {
            ids.forEach(this::save);
        }
    }

    /** Nobody calls its {@code saveAll}, or the {@code andThen} of its interface. */
    static class InheritsUnusedCallers extends Repository implements Function<String, String> {
        @Autowired Till till;

        @Override
        @WithLock("#{#id}")
        public void save(String id) {
            till.ring();
        }

        @Override
        @WithLock("#{#id}")
        public String apply(String id) {
            return id;
        }
    }

    public interface ClosedShop extends Shop {
        @Override
        default void sellOne() {
            throw new UnsupportedOperationException();
        }
    }

    static class ReplacesADefault extends InheritsADefault implements ClosedShop {}

    static class MakesALazyShop {
        @Bean
        @Lazy
        Shop shop() {
            return new ReplacesADefault();
        }
    }

    static class Factory implements FactoryBean<Loops> {
        @Override
        public Loops getObject() {
            return new Loops();
        }

        @Override
        public Class<?> getObjectType() {
            return Loops.class;
        }
    }

    @AfterEach
    void close() {
        context.close();
    }

    static Stream<Class<?>> refused() {
        return Stream.of(WithLockSelfCallTest.class.getDeclaredClasses())
                .filter(type -> type.isAnnotationPresent(Refused.class));
    }

    static Stream<Class<?>> correct() {
        return Stream.of(WithLockSelfCallTest.class.getDeclaredClasses())
                .filter(type -> type.isAnnotationPresent(Correct.class));
    }

    @ParameterizedTest
    @MethodSource("refused")
    void aCallWithoutALockFailsTheStartBeforeItRuns(Class<?> type) {
        Till till = new Till();
        context.registerBean(Till.class, () -> till);
        context.register(MemoryServerConfiguration.class, type);
        assertRefused(type);
        assertEquals(List.of(), till.sales);
    }

    @Test
    void aLazyBeanFailsTheStartToo() {
        context.registerBean(Loops.class, bean -> bean.setLazyInit(true));
        context.register(MemoryServerConfiguration.class);
        assertRefused(Loops.class);
    }

    @Test
    void theProductOfAFactoryBeanFailsTheStartToo() {
        context.register(MemoryServerConfiguration.class, Factory.class);
        assertRefused(Loops.class);
    }

    @ParameterizedTest
    @MethodSource("correct")
    void aCorrectBeanStartsAndSellsUnderItsLock(Class<? extends Runnable> type) {
        start(type);
        context.getBean(type).run();
        assertSoldUnderTheLock();
    }

    @Test
    void aGeneralSupertypeMayHaveCallersThatNobodyUses() {
        start(InheritsUnusedCallers.class);
        context.getBean(Repository.class).save("a");
        assertSoldUnderTheLock();
    }

    @ParameterizedTest
    @ValueSource(classes = {ReplacesADefault.class, MakesALazyShop.class})
    void anotherInterfaceMayReplaceTheCaller(Class<?> type) {
        start(type);
        context.getBean(Shop.class).sell("a");
        assertSoldUnderTheLock();
    }

    /** The class has a call that would be refused, if its file could be read. */
    public static class Unreadable extends Stock {
        public void sellOne() {
            sell("a");
        }
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void aClassWhoseFileIsMissingOrUnknownStillLocks(boolean hasFile) throws Exception {
        String name = Unreadable.class.getName();
        byte[] code = classFile(name);
        byte[] unknown = code.clone();
        // The tag of the first constant.
        unknown[10] = Byte.MAX_VALUE;
        ClassLoader loader =
                new ClassLoader(Thread.currentThread().getContextClassLoader()) {
                    @Override
                    protected Class<?> loadClass(String wanted, boolean resolves)
                            throws ClassNotFoundException {
                        if (wanted.equals(name) && findLoadedClass(name) == null) {
                            return defineClass(name, code, 0, code.length);
                        }
                        return super.loadClass(wanted, resolves);
                    }

                    @Override
                    public InputStream getResourceAsStream(String path) {
                        if (!path.endsWith("$Unreadable.class")) {
                            return super.getResourceAsStream(path);
                        }
                        return hasFile ? new ByteArrayInputStream(unknown) : null;
                    }
                };
        Class<?> type = loader.loadClass(name);
        assertNotEquals(Unreadable.class, type);
        context.setClassLoader(loader);
        context.registerBeanDefinition("stock", new RootBeanDefinition(type));
        start();
        context.getBean(Stock.class).sell("a");
        assertSoldUnderTheLock();
    }

    private static byte[] classFile(String name) throws IOException {
        try (InputStream file =
                Stock.class.getResourceAsStream("/" + name.replace('.', '/') + ".class")) {
            return file.readAllBytes();
        }
    }

    private void start(Class<?>... types) {
        context.register(MemoryServerConfiguration.class, Till.class);
        Stream.of(types).forEach(context::register);
        context.refresh();
    }

    private void assertSoldUnderTheLock() {
        assertEquals(List.of(List.of("a")), context.getBean(Till.class).sales);
    }

    private void assertRefused(Class<?> type) {
        Throwable failure = assertThrows(RuntimeException.class, context::refresh);
        assertEquals(
                "@WithLock on %s.sell: %s calls it from the same bean, which takes no lock: move"
                                .formatted(
                                        type.getName(), type.getAnnotation(Refused.class).value())
                        + " sell to another bean. If that call already has the lock or needs none,"
                        + " let both call a private method",
                NestedExceptionUtils.getMostSpecificCause(failure).getMessage());
    }
}
