package shop;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.InstanceOfAssertFactories.STRING;
import static org.springframework.test.web.servlet.request.MockMvcRequestBuilders.post;
import static org.springframework.test.web.servlet.result.MockMvcResultMatchers.status;

import io.github.redislock.CurrentLock;
import io.github.redislock.WithLock;
import io.github.redislock.testing.MemoryServerConfiguration;

import jakarta.jms.Message;
import jakarta.jms.MessageListener;

import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.test.context.assertj.AssertableWebApplicationContext;
import org.springframework.boot.test.context.runner.WebApplicationContextRunner;
import org.springframework.boot.web.servlet.FilterRegistrationBean;
import org.springframework.context.annotation.Import;
import org.springframework.context.event.EventListener;
import org.springframework.data.rest.webmvc.RepositoryRestController;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.orm.jpa.support.OpenEntityManagerInViewFilter;
import org.springframework.orm.jpa.support.OpenEntityManagerInViewInterceptor;
import org.springframework.scheduling.annotation.Async;
import org.springframework.scheduling.annotation.EnableAsync;
import org.springframework.scheduling.annotation.EnableScheduling;
import org.springframework.scheduling.annotation.Scheduled;
import org.springframework.test.web.servlet.setup.MockMvcBuilders;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.ResponseBody;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.context.WebApplicationContext;

import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.Future;
import java.util.logging.Logger;

/** Runs the first example of SPRING.md with Hibernate, with and without the page's setting. */
@Timeout(180)
class OpenInViewTest {
    private static final String SETTING = "spring.jpa.open-in-view=false";
    private static final String CHOICE = "spring.jpa.open-in-view=true";
    private static final String WARNING = "@WithLock can lose updates under open-in-view";

    private final Logger logger = Logger.getLogger("io.github.redislock");
    private final List<String> warnings = new CopyOnWriteArrayList<>();
    private final WebApplicationContextRunner locks =
            new WebApplicationContextRunner()
                    .withUserConfiguration(MemoryServerConfiguration.class);
    private final WebApplicationContextRunner shop = locks.withUserConfiguration(Shop.class);
    private final WebApplicationContextRunner jpa =
            locks.withUserConfiguration(Jpa.class)
                    .withPropertyValues("spring.data.jpa.repositories.enabled=false");

    @EnableAutoConfiguration
    static class Jpa {}

    @EnableAsync
    @EnableScheduling
    static class Jobs implements MessageListener {
        private final CompletableFuture<Set<String>> keys = new CompletableFuture<>();

        public Future<Set<String>> firstRun() {
            return keys;
        }

        @Scheduled(fixedDelay = 60_000)
        @WithLock("report")
        public void report() {
            keys.complete(CurrentLock.tokens().keySet());
        }

        @Listens
        @WithLock("orders")
        public void receive(String order) {
            // Only the annotations matter.
        }

        @Override
        @WithLock("orders")
        public void onMessage(Message order) {
            // Only the signature matters.
        }
    }

    @Retention(RetentionPolicy.RUNTIME)
    @KafkaListener(topics = "orders")
    @interface Listens {}

    static class Mailer {
        @Async
        @WithLock("mail")
        public void send() {
            // Only the annotations matter.
        }
    }

    static class Auditor {
        @EventListener
        @WithLock("audit")
        public void audit(Item sold) {
            // Only the annotations matter.
        }
    }

    @EnableAutoConfiguration
    @Import({Stock.class, Orders.class, ItemOrders.class})
    static class Shop {}

    @RestController
    static class Orders {
        @Autowired Stock stock;

        /** Sells two tickets, and lets another thread sell one between them. */
        @PostMapping("/orders")
        void order() {
            stock.sell("ticket");
            CompletableFuture.runAsync(() -> stock.sell("ticket")).join();
            stock.sell("ticket");
        }
    }

    @RepositoryRestController
    static class ItemOrders {
        @Autowired Orders orders;

        @PostMapping("/items/orders")
        @ResponseBody
        void order() {
            orders.order();
        }
    }

    @BeforeEach
    void collectWarnings() {
        logger.setFilter(line -> warnings.add(line.getMessage()));
    }

    @AfterEach
    void stopCollecting() {
        logger.setFilter(null);
    }

    @Test
    void thePageShowsThisCodeAndThisSetting() throws Exception {
        String[] parts =
                Files.readString(Path.of("../SPRING.md")).split("```(java\n|properties\n)?");
        assertThat(Files.readString(Path.of("src/test/java/shop/Stock.java"))).endsWith(parts[1]);
        assertThat(parts[3].strip()).isEqualTo(SETTING);
    }

    @Test
    void bootsDefaultIsRefused() {
        shop.run(context -> assertRefused(context, "shop.Stock.sell"));
    }

    @Test
    void choosingOpenInViewStartsWithAWarningAndCanLoseASale() {
        shop.withPropertyValues(CHOICE)
                .run(context -> assertThat(storedOfThreeSales(context)).isEqualTo(2));
        assertThat(warnings).singleElement(STRING).contains(WARNING, "Set " + SETTING);
    }

    @Test
    void jobsAndListenersStartUnderBootsDefault() {
        jpa.withUserConfiguration(Jobs.class, Mailer.class)
                .run(context -> {
                    assertThat(context).hasSingleBean(OpenEntityManagerInViewInterceptor.class);
                    assertThat(context.getBean(Jobs.class).firstRun().get())
                            .containsExactly("report");
                });
    }

    @Test
    void anAsyncMethodThatRunsInItsRequestIsRefused() {
        jpa.withBean(Mailer.class).run(context -> assertRefused(context, "Mailer.send"));
    }

    @Test
    void anEventListenerIsRefusedSinceItRunsInItsRequest() {
        jpa.withBean(Auditor.class).run(context -> assertRefused(context, "Auditor.audit"));
    }

    @Test
    void anApplicationsOwnInterceptorIsWarnedOf() {
        jpa.withBean(SliceTest.Reports.class)
                .withBean(
                        "openEntityManagerInViewInterceptor",
                        OpenEntityManagerInViewInterceptor.class)
                .run(context -> assertThat(context).hasNotFailed());
        assertThat(warnings).singleElement(STRING).contains(WARNING);
    }

    @Test
    void theSettingKeepsEverySale() {
        shop.withPropertyValues(SETTING)
                .run(context -> assertThat(storedOfThreeSales(context)).isEqualTo(3));
        assertThat(warnings).isEmpty();
    }

    @Test
    void springDataRestLosesASaleDespiteTheSettingButAPlainControllerDoesNot() {
        shop.withPropertyValues(SETTING, "spring.data.rest.detection-strategy=all")
                .run(context -> {
                    assertThat(storedOfThreeSales(context, "/items/orders")).isEqualTo(2);
                    assertThat(storedOfThreeSales(context)).isEqualTo(3);
                });
        assertThat(warnings).isEmpty();
    }

    @Test
    void anApplicationsOwnFilterIsWarnedOf() {
        locks.withBean(SliceTest.Reports.class)
                .withBean(
                        "ownFilter",
                        FilterRegistrationBean.class,
                        () -> new FilterRegistrationBean<>(new OpenEntityManagerInViewFilter()))
                .run(context -> assertThat(context).hasNotFailed());
        assertThat(warnings).singleElement(STRING).contains(WARNING, "remove the bean ownFilter");
    }

    @Test
    void aFilterRegistrationMayBeNull() {
        locks.withBean(SliceTest.Reports.class)
                .withBean(FilterRegistrationBean.class, () -> null)
                .run(context -> assertThat(context).hasNotFailed());
        assertThat(warnings).isEmpty();
    }

    @Test
    void anApplicationWithoutTheAnnotationIsNotWarned() {
        locks.withBean(OpenEntityManagerInViewFilter.class)
                .run(context -> assertThat(context).hasNotFailed());
        assertThat(warnings).isEmpty();
    }

    private static void assertRefused(AssertableWebApplicationContext context, String method) {
        assertThat(context).getFailure().hasMessageContainingAll(method + ": ", SETTING, CHOICE);
    }

    private static int storedOfThreeSales(WebApplicationContext context) throws Exception {
        return storedOfThreeSales(context, "/orders");
    }

    private static int storedOfThreeSales(WebApplicationContext context, String path)
            throws Exception {
        ItemRepository items = context.getBean(ItemRepository.class);
        Item ticket = new Item();
        ticket.id = "ticket";
        ticket.setRemaining(10);
        items.save(ticket);
        MockMvcBuilders.webAppContextSetup(context)
                .build()
                .perform(post(path))
                .andExpect(status().isOk());
        return 10 - items.findById("ticket").orElseThrow().getRemaining();
    }
}
