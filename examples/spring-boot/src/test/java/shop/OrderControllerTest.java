package shop;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.mockito.ArgumentMatchers.anyLong;
import static org.mockito.ArgumentMatchers.eq;
import static org.mockito.Mockito.when;
import static org.springframework.test.web.servlet.request.MockMvcRequestBuilders.post;
import static org.springframework.test.web.servlet.result.MockMvcResultMatchers.content;

import io.github.redislock.testing.MemoryServer;
import io.github.redislock.testing.MemoryServerConfiguration;

import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.webmvc.test.autoconfigure.WebMvcTest;
import org.springframework.context.annotation.Import;
import org.springframework.test.context.bean.override.mockito.MockitoBean;
import org.springframework.test.web.servlet.MockMvc;

import java.util.List;

@WebMvcTest(OrderController.class)
@Import(MemoryServerConfiguration.class)
class OrderControllerTest {
    @Autowired MockMvc web;
    @Autowired MemoryServer server;
    @MockitoBean Stock stock;

    @Test
    void sellsUnderTheLockOfTheItem() throws Exception {
        when(stock.sellOne(eq("ticket"), anyLong())).then(sale -> server.heldKeys().size());
        web.perform(post("/orders/ticket")).andExpect(content().string("1"));
        assertEquals(List.of(), server.heldKeys());
    }
}
