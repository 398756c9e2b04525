package io.github.conchlock.conch.bench;

import io.github.conchlock.conch.ClientConfig;
import io.github.conchlock.conch.Conch;
import java.util.function.BiConsumer;

/** Runs sections under named locks of Conch. It has only types of the JDK in its signatures, so any class loader can provide it. */
public final class ConchLocks implements BiConsumer<String, Runnable> {
  private final Conch conch;

  /** Creates a client for one node. */
  public ConchLocks(String endpoint) {
    conch = Conch.create(ClientConfig.builder().endpoints(endpoint).build());
  }

  @Override
  public void accept(String lock, Runnable section) {
    try {
      conch.withLock(lock, lease -> section.run());
    } catch (InterruptedException e) {
      throw new IllegalStateException(e);
    }
  }
}
