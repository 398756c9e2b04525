package application;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.conchlock.conch.Conch;
import io.github.conchlock.conch.TestNode;
import io.github.conchlock.conch.shedlock.ConchLockProvider;
import io.github.conchlock.conch.spring.ConchLockRegistry;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import net.javacrumbs.shedlock.core.LockExtender;
import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.spring.annotation.EnableSchedulerLock;
import net.javacrumbs.shedlock.spring.annotation.SchedulerLock;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.integration.config.EnableIntegration;
import org.springframework.integration.support.leader.LockRegistryLeaderInitiator;
import org.springframework.integration.support.locks.LockRegistry;
import org.springframework.scheduling.annotation.EnableScheduling;
import org.springframework.scheduling.annotation.Scheduled;

/** Both adapters as beans of an application. */
@Timeout(120)
class SpringContextTest {
  private static final List<Long> TOKENS = new CopyOnWriteArrayList<>();
  private static TestNode node;
  private static AnnotationConfigApplicationContext context;

  @Configuration
  @EnableIntegration
  @EnableScheduling
  @EnableSchedulerLock(defaultLockAtMostFor = "24h")
  static class Application {
    @Bean
    Conch conch() {
      return node.connect();
    }

    @Bean
    ConchLockProvider lockProvider(Conch conch) {
      return new ConchLockProvider(conch, Duration.ofSeconds(10));
    }

    @Bean
    Report report(ConchLockProvider provider) {
      return new Report(provider);
    }

    @Bean
    ConchLockRegistry lockRegistry(Conch conch) {
      return new ConchLockRegistry(conch, "app/");
    }

    @Bean
    @SuppressWarnings("rawtypes") // The interface has no type parameter in version 6.
    LockRegistryLeaderInitiator initiator(LockRegistry registry) {
      return new LockRegistryLeaderInitiator(registry);
    }
  }

  static class Report {
    private final ConchLockProvider provider;

    Report(ConchLockProvider provider) {
      this.provider = provider;
    }

    @Scheduled(fixedDelay = 100)
    @SchedulerLock(name = "report", lockAtLeastFor = "23h")
    public void run() {
      LockExtender.extendActiveLock(Duration.ofHours(30), Duration.ofHours(23));
      TOKENS.add(provider.lease("report").token());
    }
  }

  @BeforeAll
  static void start(@TempDir Path directory) throws Exception {
    node = TestNode.start(directory);
    context = new AnnotationConfigApplicationContext(Application.class);
  }

  @AfterAll
  static void stop() {
    if (context != null) {
      context.close();
    }
    if (node != null) {
      node.close();
    }
  }

  @Test
  void applicationChoosesTheVersions() {
    assertJar(LockProvider.class, "shedlock-core-" + System.getProperty("shedlock.version") + ".jar");
    assertJar(LockRegistry.class, "spring-integration-core-" + System.getProperty("spring-integration.version") + ".jar");
  }

  @Test
  void dailyTaskRunsOnce() throws Exception {
    TestNode.await(() -> !TOKENS.isEmpty());
    TestNode.await(() -> node.run("lock report --try -- true").exitCode() == 0);
    context.getBean(Report.class).run();
    assertEquals(1, TOKENS.size(), "the tokens of the runs: " + TOKENS);
  }

  @Test
  void registryElectsALeader() throws Exception {
    TestNode.await(context.getBean(LockRegistryLeaderInitiator.class).getContext()::isLeader);
    assertTrue(node.succeed("locks ls").contains("app/"), "the leader holds no lock under the registry's prefix");
  }

  private static void assertJar(Class<?> type, String jar) {
    String location = type.getProtectionDomain().getCodeSource().getLocation().getPath();
    assertEquals(jar, Path.of(location).getFileName().toString());
  }
}
