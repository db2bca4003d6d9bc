import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.core.env.Environment;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.RestController;

/** A Spring Cloud Consul application that serves the current value of one setting. */
@EnableAutoConfiguration
@RestController
public class Orders {
    private final Environment settings;

    Orders(Environment settings) {
        this.settings = settings;
    }

    @GetMapping("/greeting")
    String greeting() {
        return settings.getProperty("greeting");
    }

    public static void main(String[] arguments) {
        SpringApplication.run(Orders.class, arguments);
    }
}
