package example;

import io.github.conchlock.conch.Conch;
import io.github.conchlock.conch.Lease;
import io.github.conchlock.conch.LockLostException;
import io.github.conchlock.conch.LockOptions;
import java.sql.SQLException;
import java.time.Duration;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import org.springframework.dao.DataAccessException;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.scheduling.annotation.Scheduled;
import org.springframework.stereotype.Component;
import org.springframework.transaction.support.TransactionTemplate;

/** Adds 1 to a balance, with a slow step between the read and the write. Without fencing, a paused instance would undo deposits. */
@Component
class Deposits {
  private static final Logger LOG = LoggerFactory.getLogger(Deposits.class);
  private static final LockOptions OPTIONS = LockOptions.builder().ttl(Duration.ofSeconds(3)).build();
  private static final String STALE_TOKEN = "ZC001";

  private final Conch conch;
  private final JdbcTemplate database;
  private final TransactionTemplate transaction;

  Deposits(Conch conch, JdbcTemplate database, TransactionTemplate transaction) {
    this.conch = conch;
    this.database = database;
    this.transaction = transaction;
  }

  @Scheduled(fixedDelay = 500)
  void run() throws InterruptedException {
    // withLock would interrupt a task that has lost its lock. This task goes on, to show that the database rejects its write.
    try (Lease lease = conch.lock("account", OPTIONS)) {
      deposit(lease.token());
    } catch (LockLostException e) {
      LOG.warn("lost the lock: {}", e.getMessage());
    } catch (DataAccessException e) {
      if (!(e.getMostSpecificCause() instanceof SQLException cause && STALE_TOKEN.equals(cause.getSQLState()))) {
        throw e;
      }
      LOG.warn("PostgreSQL rejected the stale token");
    }
  }

  private void deposit(long token) throws InterruptedException {
    database.update("CALL conch_fence_advance('account', ?)", token); // commits before the read
    int balance = database.queryForObject("SELECT balance FROM account", Integer.class);
    LOG.info("read {} with token {}", balance, token);
    Thread.sleep(1_000);
    transaction.executeWithoutResult(status -> {
      database.queryForObject("SELECT set_config('conch.token', ?, true)", String.class, Long.toString(token));
      database.update("UPDATE account SET balance = ?", balance + 1);
      database.update("INSERT INTO deposits (token) VALUES (?)", token);
    });
    LOG.info("wrote {} with token {}", balance + 1, token);
  }
}
