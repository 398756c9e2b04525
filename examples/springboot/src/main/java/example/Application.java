package example;

import io.github.conchlock.conch.Conch;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.context.annotation.Bean;
import org.springframework.scheduling.annotation.EnableScheduling;

/** Runs the task {@link Deposits}. Start any number of instances. */
@SpringBootApplication
@EnableScheduling
public class Application {
  /** Starts an instance. */
  public static void main(String[] arguments) {
    SpringApplication.run(Application.class, arguments);
  }

  /** Spring closes the client at shutdown. */
  @Bean
  Conch conch() {
    return Conch.fromEnvironment();
  }
}
