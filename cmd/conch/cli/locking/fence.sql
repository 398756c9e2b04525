-- Fencing tokens of Conch for PostgreSQL 14 or newer. This script can be run again.
--
-- SQLSTATE  meaning
-- ZC001     the token is stale
-- ZC002     the fence was not advanced to the token
-- ZC003     the setting conch.token is missing
-- ZC004     an argument is invalid
-- ZC005     a transaction that cannot be identified blocks the fence
-- ZC006     this role may not end the transaction of the previous holder

-- The highest token of each resource. The Go package sdk/fence uses the same table.
CREATE TABLE IF NOT EXISTS conch_fence (resource VARCHAR(512) PRIMARY KEY, token BIGINT NOT NULL);

-- Internal: rejects an invalid resource name or token.
CREATE OR REPLACE FUNCTION conch_fence_validate(resource_name text, holder_token bigint) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
  IF coalesce(octet_length(resource_name), 0) NOT BETWEEN 1 AND 512 THEN
    RAISE 'fence: the resource name must have 1 to 512 bytes' USING ERRCODE = 'ZC004';
  ELSIF coalesce(holder_token, 0) < 1 THEN
    RAISE 'fence: "%": token % must be at least 1', resource_name, holder_token USING ERRCODE = 'ZC004';
  END IF;
END $$;

-- Fails unless the fence stands at the token. The fence then cannot advance until the calling transaction ends.
-- The locks are shared, so the transactions of one holder do not block each other.
CREATE OR REPLACE FUNCTION conch_fence_check(resource_name text, holder_token bigint) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
  seen bigint;
BEGIN
  PERFORM conch_fence_validate(resource_name, holder_token);
  -- The next holder finds this transaction by the advisory lock.
  PERFORM pg_advisory_xact_lock_shared(hashtextextended(resource_name, holder_token));
  SELECT token INTO seen FROM conch_fence WHERE resource = resource_name FOR SHARE;
  IF seen > holder_token THEN
    RAISE 'fence: "%": token % is stale: % has been seen', resource_name, holder_token, seen USING ERRCODE = 'ZC001';
  ELSIF seen IS DISTINCT FROM holder_token THEN
    RAISE 'fence: "%": the fence was not advanced to token %', resource_name, holder_token
      USING ERRCODE = 'ZC002', HINT = 'Call conch_fence_advance after acquiring the lock, and before reading.';
  END IF;
END $$;

-- Internal: ends the transactions that block a higher token.
--   * fence.SQL.Check in Go updates the row, so the row's xmax names its transaction.
--   * conch_fence_check holds an advisory lock on the hash of the resource and its token.
--   * The first fence.SQL.Check of a resource inserts a row that others cannot see. That transaction is known only if no
--     other transaction uses the table.
CREATE OR REPLACE FUNCTION conch_fence_terminate(resource_name text, holder_token bigint) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
  PERFORM pg_terminate_backend(pid) FROM (
    WITH held AS (
      SELECT * FROM pg_locks WHERE granted AND pid <> pg_backend_pid()
    ), users AS (
      SELECT DISTINCT pid FROM held
      WHERE relation = 'conch_fence'::regclass AND mode IN ('RowShareLock', 'RowExclusiveLock')
        AND database = (SELECT oid FROM pg_database WHERE datname = current_database())
    ), fence AS (
      SELECT xmax AS locker, token FROM conch_fence WHERE resource = resource_name
    )
    SELECT pid FROM users JOIN held USING (pid), fence
    WHERE token < holder_token AND (transactionid = locker
      OR (locktype = 'advisory' AND ((classid::bigint << 32) | objid::bigint) = hashtextextended(resource_name, token)))
    UNION
    SELECT pid FROM users WHERE NOT EXISTS (SELECT FROM fence) AND (SELECT count(*) FROM users) = 1
  ) AS stale;
EXCEPTION WHEN insufficient_privilege THEN
  RAISE 'fence: "%": cannot end the transaction of the previous holder: %', resource_name, SQLERRM
    USING ERRCODE = 'ZC006', HINT = 'Run all holders as one role, or grant pg_signal_backend to this role and run no holder as a superuser.';
END $$;

-- Commits a new holder's token, so that earlier holders can no longer write. Call it after acquiring the lock and before
-- reading. Transactions of the previous holder get 200 ms to finish, and are then ended.
CREATE OR REPLACE PROCEDURE conch_fence_advance(resource_name text, holder_token bigint)
LANGUAGE plpgsql AS $$
DECLARE
  seen bigint;
BEGIN
  PERFORM conch_fence_validate(resource_name, holder_token);
  FOR attempt IN 1..100 LOOP
    -- Inside a transaction block, this fails with "invalid transaction termination". Use autocommit.
    COMMIT;
    SELECT token INTO seen FROM conch_fence WHERE resource = resource_name;
    IF seen > holder_token THEN
      RAISE 'fence: "%": token % is stale: % has been seen', resource_name, holder_token, seen USING ERRCODE = 'ZC001';
    END IF;
    IF seen = holder_token THEN
      RETURN;
    END IF;
    BEGIN
      SET LOCAL lock_timeout = '200ms';
      INSERT INTO conch_fence (resource, token) VALUES (resource_name, holder_token)
        ON CONFLICT (resource) DO UPDATE SET token = excluded.token WHERE conch_fence.token < excluded.token;
    EXCEPTION
      WHEN lock_not_available THEN PERFORM conch_fence_terminate(resource_name, holder_token);
      WHEN serialization_failure OR deadlock_detected THEN NULL;
    END;
  END LOOP;
  RAISE 'fence: "%": cannot advance to token %: another transaction has locked the fence for 20 s', resource_name, holder_token
    USING ERRCODE = 'ZC005', HINT = 'Find the transaction in pg_locks, and end it with pg_terminate_backend.';
END $$;

-- Internal: the trigger of protected tables. Its argument is the resource name.
CREATE OR REPLACE FUNCTION conch_fence_trigger() RETURNS trigger
LANGUAGE plpgsql AS $$
DECLARE
  setting text := coalesce(current_setting('conch.token', true), '');
BEGIN
  IF setting = '' THEN
    RAISE 'fence: "%": a write to % needs the setting conch.token', TG_ARGV[0], TG_TABLE_NAME
      USING ERRCODE = 'ZC003', HINT = 'Acquire the lock, call conch_fence_advance, and set conch.token to the fencing token.';
  ELSIF setting !~ '^[0-9]{1,19}$' OR lpad(setting, 19, '0') > '9223372036854775807' COLLATE "C" THEN
    RAISE 'fence: "%": conch.token is "%": must be a fencing token', TG_ARGV[0], setting USING ERRCODE = 'ZC004';
  END IF;
  PERFORM conch_fence_check(TG_ARGV[0], setting::bigint);
  RETURN NULL;
END $$;

-- The trigger finds the same table conch_fence for every writer, whatever its role and search_path.
DO $$ BEGIN
  EXECUTE format('ALTER FUNCTION conch_fence_trigger() SET search_path = %I, pg_temp', current_schema());
END $$;

-- Makes a table and its existing partitions reject writes unless conch.token is the newest token of the resource.
CREATE OR REPLACE PROCEDURE conch_fence_protect(target regclass, resource_name text)
LANGUAGE plpgsql AS $$
DECLARE
  member regclass;
BEGIN
  PERFORM conch_fence_validate(resource_name, 1);
  -- A statement trigger fires only for the table that the statement names.
  IF NOT EXISTS (SELECT FROM pg_class WHERE oid = target AND relkind IN ('r', 'p')) THEN
    RAISE 'fence: % is not a table', target USING ERRCODE = 'ZC004';
  ELSIF EXISTS (SELECT FROM pg_inherits WHERE inhrelid = target) THEN
    RAISE 'fence: % can be written through its parent table: protect the parent', target USING ERRCODE = 'ZC004';
  END IF;
  FOR member IN
    WITH RECURSIVE tree (id) AS (SELECT target::oid UNION SELECT inhrelid FROM pg_inherits JOIN tree ON inhparent = id)
    SELECT id FROM tree
  LOOP
    EXECUTE format('CREATE OR REPLACE TRIGGER conch_fence BEFORE INSERT OR UPDATE OR DELETE OR TRUNCATE ON %s '
      'FOR EACH STATEMENT EXECUTE FUNCTION conch_fence_trigger(%L)', member, resource_name);
  END LOOP;
END $$;
