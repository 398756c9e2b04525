package io.github.conchlock.conch.bench;

import com.sun.management.OperatingSystemMXBean;
import java.lang.management.ManagementFactory;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.Semaphore;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.Function;
import java.util.stream.Stream;

/** Measures lock cycles of the Java client, Curator and jetcd, in turns. The command bench/java starts the servers and runs it. */
final class Bench {
  private static final List<Workload> WORKLOADS = List.of(new Workload(1, 1), new Workload(64, 64), new Workload(64, 1));
  private static final OperatingSystemMXBean SYSTEM = ManagementFactory.getPlatformMXBean(OperatingSystemMXBean.class);

  private record Workload(int threads, int locks) {}

  private record Sample(double cyclesPerSecond, double cpuMicrosPerCycle) {}

  private Bench() {}

  /**
   * The arguments are the endpoints of Conch, ZooKeeper and etcd, the number of rounds, the length of a round in milliseconds, and
   * optionally the jar of another Conch client.
   */
  public static void main(String[] arguments) {
    try {
      List<Contender> contenders =
          new ArrayList<>(List.of(Contender.conch(arguments[0]), Contender.curator(arguments[1]), Contender.jetcd(arguments[2])));
      if (arguments.length > 5) {
        contenders.add(2, Contender.otherConch(Path.of(arguments[5]), arguments[0])); // Each Conch client follows another system.
      }
      System.out.println("| threads | locks | client | cycles/s | Conch's ratio | client CPU in us/cycle |");
      System.out.println("| --- | --- | --- | --- | --- | --- |");
      for (Workload workload : WORKLOADS) {
        compare(contenders, workload, Integer.parseInt(arguments[3]), Duration.ofMillis(Long.parseLong(arguments[4])));
      }
    } catch (Exception e) {
      e.printStackTrace();
      System.exit(1);
    }
    System.exit(0); // The other libraries have threads that would keep the JVM alive.
  }

  private static void compare(List<Contender> contenders, Workload workload, int rounds, Duration length) throws Exception {
    Map<Contender, List<Sample>> samples = new HashMap<>();
    for (int round = 0; round < 2 * rounds; round++) {
      for (Contender contender : contenders) {
        Sample sample = measure(contender, workload, length);
        if (round >= rounds) { // The first half warms the JVMs up.
          samples.computeIfAbsent(contender, key -> new ArrayList<>()).add(sample);
        }
      }
    }
    double conch = median(samples.get(contenders.get(0)), Sample::cyclesPerSecond);
    for (Contender contender : contenders) {
      double rate = median(samples.get(contender), Sample::cyclesPerSecond);
      System.out.printf(Locale.ROOT, "| %d | %d | %s | %.0f | %.2f | %.0f |%n", workload.threads(), workload.locks(), contender.name(),
          rate, conch / rate, median(samples.get(contender), Sample::cpuMicrosPerCycle));
    }
  }

  private static Sample measure(Contender contender, Workload workload, Duration length) throws Exception {
    List<Semaphore> guards = Stream.generate(() -> new Semaphore(1)).limit(workload.locks()).toList();
    AtomicLong cycles = new AtomicLong();
    AtomicLong deadline = new AtomicLong();
    List<Callable<Void>> workers = new ArrayList<>();
    for (int i = 0; i < workload.threads(); i++) {
      Contender.Mutex mutex = contender.factory().create("lock" + i % workload.locks());
      Semaphore guard = guards.get(i % workload.locks());
      workers.add(() -> {
        do {
          mutex.run(() -> {
            if (!guard.tryAcquire()) {
              throw new IllegalStateException(contender.name() + " has two holders of one lock");
            }
            cycles.incrementAndGet();
            guard.release();
          });
        } while (System.nanoTime() - deadline.get() < 0);
        return null;
      });
    }
    ExecutorService threads = Executors.newFixedThreadPool(workload.threads());
    long cpuBefore = SYSTEM.getProcessCpuTime();
    long start = System.nanoTime();
    deadline.set(start + length.toNanos());
    for (Future<Void> worker : threads.invokeAll(workers)) {
      worker.get();
    }
    double seconds = (System.nanoTime() - start) / 1e9;
    threads.shutdown();
    return new Sample(cycles.get() / seconds, (SYSTEM.getProcessCpuTime() - cpuBefore) / 1e3 / cycles.get());
  }

  private static double median(List<Sample> samples, Function<Sample, Double> figure) {
    return samples.stream().map(figure).sorted().toList().get(samples.size() / 2);
  }
}
