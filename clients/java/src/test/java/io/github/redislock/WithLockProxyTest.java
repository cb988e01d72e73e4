package io.github.redislock;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.redislock.testing.MemoryServerConfiguration;

import org.aopalliance.aop.Advice;
import org.aspectj.lang.annotation.Aspect;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.aop.framework.autoproxy.DefaultAdvisorAutoProxyCreator;
import org.springframework.aop.support.AopUtils;
import org.springframework.beans.factory.FactoryBean;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.beans.factory.config.BeanFactoryPostProcessor;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.EnableAspectJAutoProxy;
import org.springframework.context.annotation.Lazy;
import org.springframework.context.annotation.Scope;
import org.springframework.context.annotation.ScopedProxyMode;
import org.springframework.context.support.PropertySourcesPlaceholderConfigurer;
import org.springframework.core.Ordered;
import org.springframework.core.env.MapPropertySource;

import reactor.core.publisher.Mono;

import unscanned.HasConflictingAliases;

import java.io.InputStream;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.invoke.MethodHandles;
import java.lang.invoke.MethodType;
import java.util.Map;
import java.util.Set;

/**
 * Tests that an annotated bean gets a proxy that takes all its locks, or is reported at start-up.
 * Runs with every tested version of Spring.
 */
@Timeout(120)
class WithLockProxyTest {
    private static final String TOO_EARLY = "is created before Spring can give it a proxy";

    private final AnnotationConfigApplicationContext context =
            new AnnotationConfigApplicationContext();

    public interface Service {
        Set<String> work();
    }

    public interface LockedService extends Service {
        @Override
        @WithLock("account")
        Set<String> work();
    }

    public static class Unlocked implements Service {
        @Override
        public Set<String> work() {
            return CurrentLock.tokens().keySet();
        }
    }

    public static class Accounts implements LockedService {
        @Override
        public Set<String> work() {
            return CurrentLock.tokens().keySet();
        }
    }

    @Scope("prototype")
    public static class Prototype extends Accounts {}

    @Scope(value = "prototype", proxyMode = ScopedProxyMode.TARGET_CLASS)
    public static class Scoped extends Accounts {}

    @Scope(value = "prototype", proxyMode = ScopedProxyMode.INTERFACES)
    public static class ScopedByInterface extends Accounts {}

    static class Factory implements FactoryBean<Service> {
        @Override
        public Service getObject() {
            return new Accounts();
        }

        @Override
        public Class<?> getObjectType() {
            return Service.class;
        }
    }

    abstract static class OrderedProcessor implements BeanPostProcessor, Ordered {
        Service service;

        @Override
        public int getOrder() {
            return 0;
        }
    }

    static class Injects extends OrderedProcessor {
        Injects(Service service) {
            this.service = service;
        }
    }

    static class InjectsLazily extends OrderedProcessor {
        InjectsLazily(@Lazy Service service) {
            this.service = service;
        }
    }

    static class InjectsProvider extends OrderedProcessor {
        InjectsProvider(ObjectProvider<Service> provider) {
            service = () -> provider.getObject().work();
        }
    }

    @Aspect
    static class AnAspect extends Accounts {}

    static class AnAdvice extends Accounts implements Advice {}

    @EnableAspectJAutoProxy
    static class Aspects {}

    static class ProxiesOnlyControllers extends DefaultAdvisorAutoProxyCreator {
        private static final long serialVersionUID = 1;

        @Override
        protected boolean shouldSkip(Class<?> type, String name) {
            return !name.endsWith("Controller");
        }
    }

    @Retention(RetentionPolicy.RUNTIME)
    @WithLock("account")
    @interface AccountLock {}

    public static class Composed extends Unlocked {
        @Override
        @AccountLock
        public Set<String> work() {
            return super.work();
        }
    }

    @AccountLock
    public static class AnnotatesClassAndMethod extends Composed {}

    public static class ForgetsAMethod extends AnnotatesClassAndMethod {
        public Set<String> rest() {
            return Set.of();
        }
    }

    public interface ByName {
        @WithLock("stock:#{#from}")
        Set<String> work(String from, String to);
    }

    public interface ByPosition {
        @FirstParameterLock
        Set<String> work(String from, String to);
    }

    public interface ByProperty {
        @WithLock("${prefix:stock}:#{#a0}")
        Set<String> work(String from, String to);
    }

    public interface ByCall {
        @WithLock("stock:#{#from.toString()}")
        Set<String> work(String from, String to);
    }

    @Retention(RetentionPolicy.RUNTIME)
    @WithLock("stock:#{#p0}")
    @interface FirstParameterLock {}

    public static class SpellsItThreeWays implements ByName, ByPosition, ByProperty {
        @Override
        public Set<String> work(String from, String to) {
            return CurrentLock.tokens().keySet();
        }
    }

    public static class MaySpellOneKey implements ByName, ByCall {
        @Override
        public Set<String> work(String from, String to) {
            return CurrentLock.tokens().keySet();
        }
    }

    public interface ByTarget {
        @WithLock("stock:#{#to}")
        Set<String> work(String from, String to);
    }

    public static class InheritsTwoParameters implements ByName, ByTarget {
        @Override
        public Set<String> work(String from, String to) {
            return CurrentLock.tokens().keySet();
        }
    }

    public static class SpellsItTwiceOnOneMethod implements ByName {
        @Override
        @FirstParameterLock
        @WithLock(value = "stock:#{#from}", waitAtMost = "1s")
        public Set<String> work(String from, String to) {
            return CurrentLock.tokens().keySet();
        }
    }

    public static class LocksTwoParameters {
        @FirstParameterLock
        @WithLock("stock:#{#to}")
        public Set<String> work(String from, String to) {
            return CurrentLock.tokens().keySet();
        }
    }

    public static class HasOptionalConstructor extends Accounts {
        final Object source;

        HasOptionalConstructor() {
            source = "none";
        }

        HasOptionalConstructor(Mono<String> source) {
            this.source = source;
        }

        public static Accounts create() {
            return new HasOptionalConstructor();
        }
    }

    public static class InheritsItsMethod extends Unlocked implements LockedService {}

    public static class RepeatsItsInterface extends Accounts {
        @Override
        @AccountLock
        @WithLock(value = "account", waitAtMost = "1s")
        public Set<String> work() {
            return super.work();
        }
    }

    public static class Overrides extends Accounts {
        @Override
        @WithLock("order")
        public Set<String> work() {
            return super.work();
        }
    }

    public static class ListsBoth extends Accounts {
        @Override
        @WithLock({"account", "order"})
        public Set<String> work() {
            return super.work();
        }
    }

    public static class HasFinalMethod extends Accounts {
        @Override
        public final String toString() {
            return "final";
        }
    }

    static class ReturnsASubclass {
        @Bean
        Accounts accounts() {
            return new HasFinalMethod();
        }
    }

    static class MakesASubclass implements FactoryBean<Accounts> {
        @Override
        public Accounts getObject() {
            return new HasFinalMethod();
        }

        @Override
        public Class<?> getObjectType() {
            return Accounts.class;
        }
    }

    static class Closes implements AutoCloseable {
        @Override
        @WithLock("account")
        public void close() {
            // Only the signature matters.
        }
    }

    static class ShutsDown {
        @WithLock("account")
        public void shutdown() {
            // Only the signature matters.
        }
    }

    static class MakesABeanThatShutsDown {
        @Bean
        ShutsDown shutsDown() {
            return new ShutsDown();
        }
    }

    @AfterEach
    void close() {
        context.close();
    }

    @ParameterizedTest
    @ValueSource(classes = {Accounts.class, Factory.class})
    void aBeanThatAPostProcessorInjectsIsRefused(Class<?> bean) {
        assertRefused(TOO_EARLY, bean, Injects.class);
    }

    @Test
    void aPrototypeThatAPostProcessorInjectsLocksElsewhere() {
        assertWarns(TOO_EARLY, Prototype.class, Injects.class);
        assertEquals(Set.of("account"), work());
    }

    @Test
    void anEarlyObjectMayHaveNoName() {
        context.registerBean(
                BeanFactoryPostProcessor.class, () -> beans -> beans.initializeBean("text", null));
        start(Accounts.class);
        assertEquals(Set.of("account"), work());
    }

    @Test
    void aBeanThatAFactoryPostProcessorCreatesIsRefused() {
        context.registerBean(
                BeanFactoryPostProcessor.class, () -> beans -> beans.getBean(Service.class));
        assertRefused(TOO_EARLY, Accounts.class);
    }

    @ParameterizedTest
    @ValueSource(classes = {InjectsLazily.class, InjectsProvider.class})
    void aPostProcessorCanInjectLate(Class<?> processor) {
        start(Accounts.class, processor);
        assertEquals(Set.of("account"), context.getBean(OrderedProcessor.class).service.work());
    }

    @ParameterizedTest
    @ValueSource(classes = {Scoped.class, ScopedByInterface.class})
    void aPostProcessorCanInjectAScopedProxy(Class<?> bean) {
        start(bean, Injects.class);
        assertEquals(Set.of("account"), context.getBean(Injects.class).service.work());
    }

    @ParameterizedTest
    @ValueSource(classes = {AnAspect.class, AnAdvice.class})
    void aPartOfSpringAopIsRefusedEvenIfLazy(Class<Object> bean) {
        context.registerBean(bean, definition -> definition.setLazyInit(true));
        assertRefused("move the method to another bean", Aspects.class);
    }

    @Test
    void anAspectMayGetItsProxyFromASecondCreator() {
        start(AnAspect.class, Aspects.class, DefaultAdvisorAutoProxyCreator.class);
        assertEquals(Set.of("account"), work());
    }

    @Test
    void anAspectIsRefusedIfTheSecondCreatorSkipsItToo() {
        context.register(AnAspect.class, ProxiesOnlyControllers.class);
        assertRefused("move the method to another bean", Aspects.class);
    }

    @Test
    void aLazyAspectGetsAWarningBesideASecondCreator() {
        context.registerBean(AnAspect.class, definition -> definition.setLazyInit(true));
        assertWarns("move the method to another bean", Aspects.class, ProxiesOnlyControllers.class);
    }

    @Test
    void aLazyAspectMayGetItsProxyFromASecondCreator() {
        context.registerBean(AnAspect.class, definition -> definition.setLazyInit(true));
        start(Aspects.class, DefaultAdvisorAutoProxyCreator.class);
        assertEquals(Set.of("account"), work());
    }

    @Test
    void aRegisteredSingletonIsRefused() {
        context.getBeanFactory().registerSingleton("accounts", new Composed());
        assertRefused("use registerBean");
    }

    @Test
    void aRegisteredSingletonMayBeAFake() {
        LockedService fake = () -> Set.of("fake");
        context.getBeanFactory().registerSingleton("accounts", fake);
        assertWarns("use registerBean");
        assertEquals(Set.of("fake"), work());
    }

    @Test
    void aRegisteredSingletonMayBeAProxyThatLocks() {
        try (AnnotationConfigApplicationContext other =
                new AnnotationConfigApplicationContext(
                        MemoryServerConfiguration.class, Accounts.class)) {
            context.getBeanFactory().registerSingleton("accounts", other.getBean(Service.class));
            start();
            assertEquals(Set.of("account"), work());
        }
    }

    @ParameterizedTest
    @ValueSource(classes = {Closes.class, MakesABeanThatShutsDown.class})
    void anInferredDestroyMethodGetsAWarning(Class<?> bean) {
        assertWarns("an init or destroy method", bean);
    }

    @Test
    void aShutdownMethodThatSpringDoesNotCallGetsNoWarning() {
        try (Warnings warnings = new Warnings()) {
            start(ShutsDown.class);
            assertEquals(0, warnings.count("an init or destroy method"));
        }
    }

    @ParameterizedTest
    @ValueSource(classes = {SpellsItThreeWays.class, SpellsItTwiceOnOneMethod.class})
    void oneKeyMayHaveSeveralSpellings(Class<?> bean) {
        try (Warnings warnings = new Warnings()) {
            start(bean, PropertySourcesPlaceholderConfigurer.class);
            assertEquals(0, warnings.count("replaces the lock"));
        }
        assertEquals(Set.of("stock:a"), context.getBean(ByName.class).work("a", "b"));
    }

    @Test
    void interfacesWhoseKeysDifferOnlyInAnExpressionGetAWarning() {
        assertWarns("replaces the lock of " + ByCall.class.getName(), MaySpellOneKey.class);
        assertEquals(Set.of("stock:a"), context.getBean(ByName.class).work("a", "b"));
    }

    @ParameterizedTest
    @ValueSource(classes = {LocksTwoParameters.class, InheritsTwoParameters.class})
    void locksOfTwoParametersAreRefused(Class<?> bean) {
        assertRefused("list all keys in one", bean);
    }

    @Test
    void anAnnotationOnAClassNeedsOneOnEachMethod() {
        context.register(ForgetsAMethod.class);
        String message = assertThrows(RuntimeException.class, this::start).getMessage();
        assertTrue(message.contains("it locks nothing on a class"), message);
    }

    @Test
    void aConstructorMayNameAnAbsentClass() throws Throwable {
        String name = HasOptionalConstructor.class.getName();
        byte[] code;
        try (InputStream file =
                getClass().getResourceAsStream("/" + name.replace('.', '/') + ".class")) {
            code = file.readAllBytes();
        }
        ClassLoader withoutReactor =
                new ClassLoader(getClass().getClassLoader()) {
                    @Override
                    protected Class<?> loadClass(String wanted, boolean resolves)
                            throws ClassNotFoundException {
                        if (wanted.startsWith("reactor.")) {
                            throw new ClassNotFoundException(wanted);
                        }
                        return wanted.equals(name)
                                ? defineClass(name, code, 0, code.length)
                                : super.loadClass(wanted, resolves);
                    }
                };
        Class<?> type = withoutReactor.loadClass(name);
        assertThrows(NoClassDefFoundError.class, type::getDeclaredConstructors);
        Accounts bean =
                (Accounts)
                        MethodHandles.publicLookup()
                                .findStatic(type, "create", MethodType.methodType(Accounts.class))
                                .invokeWithArguments();
        context.registerBean(Accounts.class, () -> bean);
        start();
        assertEquals(Set.of("account"), work());
    }

    /** Without {@link EnableAspectJAutoProxy}, an aspect is an ordinary bean. */
    @ParameterizedTest
    @ValueSource(
            classes = {
                Composed.class,
                AnnotatesClassAndMethod.class,
                InheritsItsMethod.class,
                RepeatsItsInterface.class,
                Prototype.class,
                Factory.class,
                AnAspect.class
            })
    void theseTakeTheirLock(Class<?> bean) {
        start(bean);
        assertEquals(Set.of("account"), work());
    }

    @Test
    void anotherAnnotationMayBeMalformed() {
        start(HasConflictingAliases.class);
        assertEquals(Set.of("account"), context.getBean(HasConflictingAliases.class).work());
    }

    @Test
    void anOverrideReplacesTheLockWithAWarning() {
        try (Warnings warnings = new Warnings()) {
            start(Overrides.class);
            assertEquals(Set.of("order"), work());
            assertEquals(
                    1,
                    warnings.count(
                            "Overrides.work replaces the lock of "
                                    + LockedService.class.getName()));
        }
    }

    @Test
    void anOverrideThatListsAllKeysGetsNoWarning() {
        try (Warnings warnings = new Warnings()) {
            start(ListsBoth.class);
            assertEquals(Set.of("account", "order"), work());
            assertEquals(0, warnings.count("replaces the lock"));
        }
    }

    @Test
    void aBeanWithAnInterfaceGetsAClassProxy() {
        start(Accounts.class);
        assertEquals(Set.of("account"), context.getBean(Accounts.class).work());
    }

    @Test
    void bootsPropertyKeepsInterfaceProxies() {
        context.getEnvironment()
                .getPropertySources()
                .addFirst(
                        new MapPropertySource(
                                "test", Map.of("spring.aop.proxy-target-class", false)));
        start(Accounts.class);
        assertTrue(AopUtils.isJdkDynamicProxy(context.getBean(Service.class)));
    }

    @ParameterizedTest
    @ValueSource(classes = {HasFinalMethod.class, ReturnsASubclass.class, MakesASubclass.class})
    void aBeanWithAFinalMethodKeepsItsInterfaceProxy(Class<?> bean) {
        start(bean);
        assertTrue(AopUtils.isJdkDynamicProxy(context.getBean(Service.class)));
    }

    private Set<String> work() {
        return context.getBean(Service.class).work();
    }

    private void start(Class<?>... beans) {
        context.register(MemoryServerConfiguration.class);
        for (Class<?> bean : beans) {
            context.register(bean);
        }
        context.refresh();
    }

    private void assertWarns(String fault, Class<?>... beans) {
        try (Warnings warnings = new Warnings()) {
            start(beans);
            assertEquals(1, warnings.count(fault));
        }
    }

    private void assertRefused(String fault, Class<?>... beans) {
        String message = assertThrows(RuntimeException.class, () -> start(beans)).getMessage();
        assertTrue(
                message.matches("(?s).*@WithLock on \\S+\\.work: .*") && message.contains(fault),
                message);
    }
}
