package copier; // Spring can't scan the unnamed package for beans

import java.io.PrintStream;
import java.util.function.Function;

import io.micrometer.observation.ObservationRegistry;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.context.annotation.Bean;

/**
 * A Spring Cloud Stream application that copies the stream STREAM to the stream COPY, and prints "value DATA" for each
 * record. Its settings are in application.properties. It exits when its standard input is closed.
 */
@SpringBootApplication
public class Application {
    private static final PrintStream out = System.out;

    public static void main(String[] args) throws Exception {
        System.setOut(System.err); // Spring logs to standard output
        SpringApplication.run(Application.class, args);
        System.in.readAllBytes(); // until it is closed
        System.exit(0);
    }

    @Bean
    Function<String, String> copy() {
        return value -> {
            out.println("value " + value);
            return value;
        };
    }

    /** The binder needs this bean, and only Spring's actuator would provide it. */
    @Bean
    ObservationRegistry observations() {
        return ObservationRegistry.NOOP;
    }
}
