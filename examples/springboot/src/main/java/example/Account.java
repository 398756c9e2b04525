package example;

import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.stereotype.Component;
import org.springframework.transaction.annotation.Transactional;

/** The balance in PostgreSQL. It is a bean of its own, because Spring starts a transaction only for a call from another bean. */
@Component
class Account {
  private static final Logger LOG = LoggerFactory.getLogger(Account.class);

  private final JdbcTemplate database;

  Account(JdbcTemplate database) {
    this.database = database;
  }

  /** Adds 1, with a slow step between the read and the write. Without fencing, a paused instance would undo deposits. */
  @Transactional
  public void deposit(long token) throws InterruptedException {
    database.queryForList("SELECT conch_fence_check('account', ?)", token);
    database.queryForObject("SELECT set_config('conch.token', ?, true)", String.class, Long.toString(token));
    int balance = database.queryForObject("SELECT balance FROM account", Integer.class);
    LOG.info("read {} with token {}", balance, token);
    Thread.sleep(1_000);
    database.update("UPDATE account SET balance = ?", balance + 1);
    database.update("INSERT INTO deposits (token) VALUES (?)", token);
  }
}
