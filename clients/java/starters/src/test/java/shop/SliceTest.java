package shop;

import static org.assertj.core.api.Assertions.assertThat;
import static org.mockito.Mockito.mock;
import static org.mockito.Mockito.verify;
import static org.mockito.Mockito.when;
import static org.springframework.test.web.servlet.request.MockMvcRequestBuilders.get;
import static org.springframework.test.web.servlet.result.MockMvcResultMatchers.content;

import io.github.redislock.CurrentLock;
import io.github.redislock.WithLock;
import io.github.redislock.testing.MemoryServerConfiguration;

import jakarta.annotation.PostConstruct;
import jakarta.annotation.PreDestroy;

import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.aop.support.AopUtils;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.boot.webmvc.test.autoconfigure.WebMvcTest;
import org.springframework.context.annotation.Configuration;
import org.springframework.context.annotation.Import;
import org.springframework.context.annotation.ProxyType;
import org.springframework.context.annotation.Proxyable;
import org.springframework.test.context.bean.override.convention.TestBean;
import org.springframework.test.context.bean.override.mockito.MockitoBean;
import org.springframework.test.context.bean.override.mockito.MockitoSpyBean;
import org.springframework.test.web.servlet.MockMvc;
import org.springframework.transaction.annotation.EnableTransactionManagement;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.RestController;

import java.util.function.Supplier;

/** Tests annotated beans in a test slice: a controller, a mock, a spy and a fake. */
@WebMvcTest
@Import(MemoryServerConfiguration.class)
class SliceTest {
    @Autowired MockMvc web;
    @MockitoBean Mocked mocked;
    @MockitoSpyBean Spied spied;
    @TestBean Faked faked;

    /** Like any {@code @Enable} annotation of an application, this one brings interface proxies. */
    @Configuration
    @EnableTransactionManagement
    @Import({Reports.class, Mocked.class, Spied.class, Faked.class})
    static class Application {}

    @RestController
    static class Reports implements Supplier<String> {
        @Override
        @GetMapping("/report")
        @WithLock("report")
        public String get() {
            return CurrentLock.tokens().keySet().toString();
        }
    }

    static class Service {
        @WithLock("service")
        public String work() {
            return CurrentLock.tokens().keySet().toString();
        }
    }

    static class Mocked extends Service {}

    static class Spied extends Service {}

    static class Faked extends Service {}

    static Faked faked() {
        return new Faked() {
            @Override
            public String work() {
                return "faked";
            }
        };
    }

    @Test
    void aControllerWithAnInterfaceAnswersUnderItsLock() throws Exception {
        web.perform(get("/report")).andExpect(content().string("[report]"));
    }

    @Test
    void aMockAndAFakeReplaceTheMethod() {
        when(mocked.work()).thenReturn("mocked");
        assertThat(mocked.work()).isEqualTo("mocked");
        assertThat(faked.work()).isEqualTo("faked");
    }

    @Test
    void aSpyRunsUnderItsLock() {
        assertThat(spied.work()).isEqualTo("[service]");
        verify(spied).work();
    }

    @Proxyable(ProxyType.INTERFACES)
    static class AsksForInterfaces extends Service implements Supplier<String> {
        @Override
        public String get() {
            return "";
        }
    }

    @Test
    void aBeanKeepsTheKindOfProxyThatItAsksFor() {
        new ApplicationContextRunner()
                .withUserConfiguration(MemoryServerConfiguration.class, AsksForInterfaces.class)
                .run(context ->
                        assertThat(context.getBean(Supplier.class))
                                .matches(AopUtils::isJdkDynamicProxy));
    }

    static class Migrates {
        @PostConstruct
        @WithLock("schema")
        public void migrate() {
            throw new AssertionError("it ran");
        }
    }

    static class CleansUp {
        @PreDestroy
        @WithLock("schema")
        public void migrate() {
            throw new AssertionError("it ran");
        }
    }

    static class CallsItself {
        @PostConstruct
        private void start() {
            migrate();
        }

        @WithLock("schema")
        public void migrate() {
            throw new AssertionError("it ran");
        }
    }

    @ParameterizedTest
    @ValueSource(classes = {Migrates.class, CleansUp.class, CallsItself.class})
    void aLifecycleAnnotationThatBypassesTheLockIsRefused(Class<?> type) {
        new ApplicationContextRunner()
                .withUserConfiguration(MemoryServerConfiguration.class)
                .withBean(type)
                .run(context ->
                        assertThat(context)
                                .getFailure()
                                .rootCause()
                                .hasMessageContainingAll(
                                        type.getName() + ".migrate: ", "another bean"));
    }

    @Test
    void aMockMayBeRegisteredAsASingleton() {
        new ApplicationContextRunner()
                .withUserConfiguration(MemoryServerConfiguration.class)
                .withInitializer(context ->
                        context.getBeanFactory().registerSingleton("mock", mock(Service.class)))
                .run(context -> assertThat(context.getBean(Service.class).work()).isNull());
    }
}
