package shop;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.springframework.test.web.servlet.request.MockMvcRequestBuilders.post;
import static org.springframework.test.web.servlet.result.MockMvcResultMatchers.content;
import static org.springframework.test.web.servlet.result.MockMvcResultMatchers.status;

import io.github.redislock.testing.MemoryServer;
import io.github.redislock.testing.MemoryServerConfiguration;

import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.boot.webmvc.test.autoconfigure.AutoConfigureMockMvc;
import org.springframework.context.annotation.Import;
import org.springframework.test.web.servlet.MockMvc;

import java.util.List;

@SpringBootTest(properties = {"shop.wait=0", "spring.datasource.url=jdbc:h2:mem:shop"})
@AutoConfigureMockMvc
@Import(MemoryServerConfiguration.class)
class OrderControllerTest {
    @Autowired MockMvc web;
    @Autowired MemoryServer server;

    @Test
    void sellsOnlyUnderTheLockOfTheItem() throws Exception {
        server.occupy("stock:ticket");
        web.perform(post("/orders/ticket")).andExpect(status().isServiceUnavailable());
        server.revoke("stock:ticket");
        web.perform(post("/orders/ticket")).andExpect(content().string("99"));
        assertEquals(List.of(), server.heldKeys());
    }
}
