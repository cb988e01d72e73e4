package shop;

import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;

@SpringBootApplication
public class ShopApplication {
    public static void main(String[] arguments) {
        // H2 would otherwise serve the shared database on all interfaces.
        System.setProperty("h2.bindAddress", "127.0.0.1");
        SpringApplication.run(ShopApplication.class, arguments);
    }
}
