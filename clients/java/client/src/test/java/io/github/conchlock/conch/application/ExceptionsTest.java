package io.github.conchlock.conch.application;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertSame;

import io.github.conchlock.conch.ConchException;
import io.github.conchlock.conch.FencedLock;
import io.github.conchlock.conch.LockLostException;
import io.github.conchlock.conch.NotGrantedException;
import java.util.Map;
import org.junit.jupiter.api.Test;

/** Code outside the client's package can construct every exception for its mocks. */
class ExceptionsTest {
  @Test
  void exceptionsHaveTheirCodeAndMessage() {
    assertEquals("no node (UNAVAILABLE)", new ConchException("UNAVAILABLE", "no node").getMessage());
    LockLostException loss = new LockLostException("SESSION_OVER", "expired");
    assertEquals("SESSION_OVER", loss.code());
    assertSame(loss, new FencedLock.OwnershipLostException(loss).getCause());
  }

  @Test
  void holderLabelsAreOptional() {
    assertEquals(Map.of(), new NotGrantedException("HELD", "busy").holderLabels());
    assertEquals(Map.of("host", "web1"), new NotGrantedException("HELD", "busy", Map.of("host", "web1")).holderLabels());
  }
}
