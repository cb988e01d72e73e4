package shop;

import static org.assertj.core.api.Assertions.assertThat;
import static org.mockito.Mockito.RETURNS_MOCKS;
import static org.mockito.Mockito.mock;

import io.github.redislock.WithLock;
import io.github.redislock.testing.MemoryServerConfiguration;

import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.amqp.rabbit.annotation.EnableRabbit;
import org.springframework.amqp.rabbit.annotation.RabbitHandler;
import org.springframework.amqp.rabbit.annotation.RabbitListener;
import org.springframework.amqp.rabbit.listener.MessageListenerContainer;
import org.springframework.amqp.rabbit.listener.MethodRabbitListenerEndpoint;
import org.springframework.amqp.rabbit.listener.RabbitListenerContainerFactory;
import org.springframework.aop.support.AopUtils;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Lazy;
import org.springframework.jms.annotation.EnableJms;
import org.springframework.jms.annotation.JmsListener;
import org.springframework.jms.config.JmsListenerContainerFactory;
import org.springframework.jms.config.MethodJmsListenerEndpoint;
import org.springframework.kafka.annotation.EnableKafka;
import org.springframework.kafka.annotation.KafkaHandler;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.config.KafkaListenerContainerFactory;
import org.springframework.kafka.config.MethodKafkaListenerEndpoint;

import java.util.ArrayList;
import java.util.List;
import java.util.logging.Logger;

/** Tests the warning of a circular reference with Spring's real listener annotations. */
// The beans exist only for their annotations.
@SuppressWarnings("PMD.UncommentedEmptyMethodBody")
class ListenerCycleTest {
    private final Logger logger = Logger.getLogger("io.github.redislock");
    private final List<String> warnings = new ArrayList<>();

    /** Records the beans that would get messages, and connects to no broker. */
    @EnableKafka
    @EnableRabbit
    @EnableJms
    static class Brokers {
        private final List<Object> receivers = new ArrayList<>();

        @Bean
        KafkaListenerContainerFactory<?> kafkaListenerContainerFactory() {
            return mock(
                    KafkaListenerContainerFactory.class,
                    call -> {
                        if (call.getArguments().length > 0
                                && call.getArgument(0)
                                        instanceof MethodKafkaListenerEndpoint<?, ?> endpoint) {
                            receivers.add(endpoint.getBean());
                        }
                        return RETURNS_MOCKS.answer(call);
                    });
        }

        @Bean
        RabbitListenerContainerFactory<?> rabbitListenerContainerFactory() {
            return endpoint -> {
                receivers.add(((MethodRabbitListenerEndpoint) endpoint).getBean());
                return mock(MessageListenerContainer.class);
            };
        }

        @Bean
        JmsListenerContainerFactory<?> jmsListenerContainerFactory() {
            return endpoint -> {
                receivers.add(((MethodJmsListenerEndpoint) endpoint).getBean());
                return mock(org.springframework.jms.listener.MessageListenerContainer.class);
            };
        }
    }

    static class Kafka {
        @Autowired Kafka self;

        @KafkaListener(topics = "orders")
        @WithLock("k")
        public void receive(String order) {}
    }

    @KafkaListener(topics = "orders")
    static class KafkaClass {
        @Autowired KafkaClass self;

        @KafkaHandler
        @WithLock("k")
        public void receive(String order) {}
    }

    static class Rabbit {
        @Autowired Rabbit self;

        @RabbitListener(queues = "orders")
        @RabbitListener(queues = "returns")
        @WithLock("k")
        public void receive(String order) {}
    }

    @RabbitListener(queues = "orders")
    static class RabbitClass {
        @Autowired RabbitClass self;

        @RabbitHandler
        @WithLock("k")
        public void receive(String order) {}
    }

    static class Jms {
        @Autowired Jms self;

        @JmsListener(destination = "orders")
        @WithLock("k")
        public void receive(String order) {}
    }

    static class Cured {
        @Autowired @Lazy Cured self;

        @KafkaListener(topics = "orders")
        @RabbitListener(queues = "orders")
        @JmsListener(destination = "orders")
        @WithLock("k")
        public void receive(String order) {}
    }

    @BeforeEach
    void collectWarnings() {
        logger.setFilter(record -> !warnings.add(record.getMessage()));
    }

    @AfterEach
    void stopCollecting() {
        logger.setFilter(null);
    }

    @ParameterizedTest
    @ValueSource(
            classes = {Kafka.class, KafkaClass.class, Rabbit.class, RabbitClass.class, Jms.class})
    void aListenerWithoutItsProxyIsWarnedOf(Class<?> listener) {
        assertThat(receivers(listener)).isNotEmpty().noneMatch(AopUtils::isAopProxy);
        assertThat(warnings).singleElement().asString().contains(".receive", "@Lazy");
    }

    @Test
    void aLazyInjectionGivesEachListenerTheProxy() {
        assertThat(receivers(Cured.class)).hasSize(3).allMatch(AopUtils::isAopProxy);
        assertThat(warnings).isEmpty();
    }

    @Test
    void listenersThatAreNotEnabledAreNotWarnedOf() {
        new AnnotationConfigApplicationContext(
                        MemoryServerConfiguration.class, Kafka.class, RabbitClass.class, Jms.class)
                .close();
        assertThat(warnings).isEmpty();
    }

    private static List<Object> receivers(Class<?> listener) {
        try (var context =
                new AnnotationConfigApplicationContext(
                        MemoryServerConfiguration.class, Brokers.class, listener)) {
            return context.getBean(Brokers.class).receivers;
        }
    }
}
