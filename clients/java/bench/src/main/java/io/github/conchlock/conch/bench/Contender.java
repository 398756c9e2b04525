package io.github.conchlock.conch.bench;

import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.Client;
import java.net.URL;
import java.net.URLClassLoader;
import java.nio.charset.StandardCharsets;
import java.nio.file.Path;
import java.time.Duration;
import java.util.function.BiConsumer;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.retry.RetryOneTime;

/** A lock library with one client, which all threads share. Each library uses its usual exclusive lock. */
record Contender(String name, Factory factory) {
  /** Runs a critical section under one lock. An object belongs to one thread. */
  interface Mutex {
    void run(Runnable section) throws Exception;
  }

  interface Factory {
    Mutex create(String lock) throws Exception;
  }

  static Contender conch(String endpoint) {
    ConchLocks locks = new ConchLocks(endpoint);
    return new Contender("Conch", lock -> section -> locks.accept(lock, section));
  }

  /** Uses the client in another jar, such as that of a release. */
  @SuppressWarnings("unchecked") // ConchLocks implements that interface.
  static Contender otherConch(Path jar, String endpoint) throws Exception {
    URL[] classPath = {jar.toUri().toURL(), ConchLocks.class.getProtectionDomain().getCodeSource().getLocation()};
    Class<?> type = new URLClassLoader(classPath, ClassLoader.getPlatformClassLoader()).loadClass(ConchLocks.class.getName());
    var locks = (BiConsumer<String, Runnable>) type.getConstructor(String.class).newInstance(endpoint);
    return new Contender(jar.getFileName().toString(), lock -> section -> locks.accept(lock, section));
  }

  static Contender curator(String endpoint) {
    CuratorFramework curator = CuratorFrameworkFactory.builder().connectString(endpoint).ensembleTracker(false)
        .retryPolicy(new RetryOneTime(100)).build();
    curator.start();
    return new Contender("Curator", lock -> {
      InterProcessMutex mutex = new InterProcessMutex(curator, "/" + lock);
      return section -> {
        mutex.acquire();
        section.run();
        mutex.release();
      };
    });
  }

  /** Each thread has one lease for all its cycles, which outlasts the run, so etcd spends nothing on leases. */
  static Contender jetcd(String endpoint) {
    Client etcd = Client.builder().endpoints("http://" + endpoint).build();
    return new Contender("jetcd", lock -> {
      long lease = etcd.getLeaseClient().grant(Duration.ofDays(1).toSeconds()).get().getID();
      ByteSequence name = ByteSequence.from(lock, StandardCharsets.UTF_8);
      return section -> {
        ByteSequence key = etcd.getLockClient().lock(name, lease).get().getKey();
        section.run();
        etcd.getLockClient().unlock(key).get();
      };
    });
  }
}
