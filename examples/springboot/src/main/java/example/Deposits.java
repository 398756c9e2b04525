package example;

import io.github.conchlock.conch.Conch;
import io.github.conchlock.conch.Lease;
import io.github.conchlock.conch.LockLostException;
import io.github.conchlock.conch.LockOptions;
import java.time.Duration;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import org.springframework.dao.DataAccessException;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.scheduling.annotation.Scheduled;
import org.springframework.stereotype.Component;
import org.springframework.transaction.TransactionException;

/** Makes a deposit under a lock. The lock encloses the transaction, so that it covers both the read and the commit. */
@Component
class Deposits {
  private static final Logger LOG = LoggerFactory.getLogger(Deposits.class);
  private static final LockOptions OPTIONS = LockOptions.builder().ttl(Duration.ofSeconds(3)).build();

  private final Conch conch;
  private final JdbcTemplate database;
  private final Account account;

  Deposits(Conch conch, JdbcTemplate database, Account account) {
    this.conch = conch;
    this.database = database;
    this.account = account;
  }

  @Scheduled(fixedDelay = 500)
  void run() throws InterruptedException {
    // withLock would interrupt a task that has lost its lock. This task goes on, to show that the database rejects its write.
    try (Lease lease = conch.lock("account", OPTIONS)) {
      database.update("CALL conch_fence_advance('account', ?)", lease.token()); // commits before the transaction begins
      account.deposit(lease.token());
      LOG.info("wrote a deposit with token {}", lease.token());
    } catch (LockLostException e) {
      LOG.warn("lost the lock: {}", e.getMessage());
    } catch (DataAccessException | TransactionException e) {
      // A stale token fails with ZC001. If the successor has ended the connection instead, the rollback fails too.
      LOG.warn("the deposit failed: {}", e.getMostSpecificCause().getMessage());
    }
  }
}
