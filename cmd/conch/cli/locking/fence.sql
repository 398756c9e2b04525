-- Fencing tokens of Conch for PostgreSQL 14 or newer. This script can be run again, and upgrades an earlier version in place.
-- Stop at the first error: with psql, pass -v ON_ERROR_STOP=1.
--
-- SQLSTATE  meaning
-- ZC001     the token is stale
-- ZC002     the fence was not advanced to the token
-- ZC003     the connection has no token
-- ZC004     an argument is invalid
-- ZC005     a transaction that cannot be identified blocks the fence
-- ZC006     this role may not end the transaction of the previous holder
-- ZC007     the fence belongs to another kind of holder, or to another cell
-- ZC008     a table was replaced, and cannot be protected again
--
-- A check holds a shared advisory lock on its resource and token until its transaction ends, and the token changes only under
-- the exclusive lock. A transaction that has passed its check therefore ends before the next holder reads.

-- The highest token of each resource. The Go package sdk/fence uses the same table.
CREATE TABLE IF NOT EXISTS conch_fence (resource VARCHAR(512) PRIMARY KEY, token BIGINT NOT NULL);

-- Internal: the trigger of conch_fence. A statement that changes or deletes a token waits for the transactions that checked it.
CREATE OR REPLACE FUNCTION conch_fence_drain() RETURNS trigger
LANGUAGE plpgsql AS $$
BEGIN
  IF TG_OP = 'DELETE' OR NEW.token <> OLD.token THEN
    PERFORM pg_advisory_xact_lock(hashtextextended(OLD.resource, OLD.token));
  END IF;
  RETURN coalesce(NEW, OLD);
END $$;

-- The columns, the indexes and the trigger are added in one transaction, before any routine relies on them.
--   next    the token of an unfinished advance, which already makes the checks of lower tokens fail
--   kind    the holders that may advance the fence, such as "lock of cell default"
--   tables  the tables that were protected at the last advance: {"public.orders": {"id": OID, "resource": "import"}}
DO $$
DECLARE
  caller_timeout text := current_setting('lock_timeout');
BEGIN
  -- New checks queue behind ALTER TABLE, so its wait must be short.
  SET LOCAL lock_timeout = '5s';
  IF NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = 'conch_fence'::regclass AND tgname = 'conch_fence_drain') THEN
    ALTER TABLE conch_fence
      ADD IF NOT EXISTS next bigint, ADD IF NOT EXISTS kind text, ADD IF NOT EXISTS tables jsonb NOT NULL DEFAULT '{}';
    CREATE INDEX IF NOT EXISTS conch_fence_token ON conch_fence (token);
    CREATE TRIGGER conch_fence_drain BEFORE UPDATE OR DELETE ON conch_fence FOR EACH ROW EXECUTE FUNCTION conch_fence_drain();
    ALTER TABLE conch_fence ENABLE ALWAYS TRIGGER conch_fence_drain;
  END IF;
  -- The index has the wildcard and the cell of each fence. IF NOT EXISTS would lock the table in every run of the script.
  IF to_regclass(format('%I.conch_fence_cell', current_schema())) IS NULL THEN
    CREATE INDEX conch_fence_cell ON conch_fence (regexp_replace(resource, '/[^/]*$', '/*'), split_part(kind, ' of ', 2))
    WHERE kind IS NOT NULL;
  END IF;
  PERFORM set_config('lock_timeout', caller_timeout, true);
EXCEPTION WHEN lock_not_available THEN
  RAISE 'fence: cannot upgrade the table conch_fence: a transaction has used it for more than 5 s'
    USING ERRCODE = 'lock_not_available', HINT = 'Run the script again when that transaction has ended.';
END $$;

-- The other routines are created in one transaction, with the installation's schema in place of @schema@. They therefore use the same
-- table conch_fence for every caller. A SET clause cannot do that, because it forbids a procedure to commit.
DO $install$ BEGIN EXECUTE replace($routines$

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
-- The lock is shared, so the transactions of one holder do not block each other. Locking the row instead would create multixacts.
CREATE OR REPLACE FUNCTION conch_fence_check(resource_name text, holder_token bigint) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
  stored bigint;
  seen bigint;
  unused text; -- An assignment is faster than PERFORM.
BEGIN
  unused := pg_advisory_xact_lock_shared(hashtextextended(resource_name, holder_token));
  -- The column next also makes this statement fail if the table was created again without its trigger.
  SELECT token, greatest(token, next) INTO stored, seen FROM @schema@.conch_fence WHERE resource = resource_name;
  IF stored = holder_token AND seen = holder_token THEN
    IF current_setting('transaction_isolation') = 'read committed' THEN
      -- This statement locks no row. An advance ends only transactions that hold this lock on the table, or a stronger one.
      PERFORM FROM @schema@.conch_fence WHERE false FOR SHARE;
      RETURN;
    END IF;
    -- The snapshot can be older than the advisory lock. This statement fails with 40001 if the row has changed since.
    INSERT INTO @schema@.conch_fence (resource, token) VALUES (resource_name, holder_token) ON CONFLICT (resource) DO NOTHING;
    IF NOT FOUND THEN
      RETURN;
    END IF;
  END IF;
  PERFORM @schema@.conch_fence_validate(resource_name, holder_token);
  IF seen > holder_token THEN
    RAISE 'fence: "%": token % is stale: % has been seen', resource_name, holder_token, seen
      USING ERRCODE = 'ZC001', HINT = 'The lock has a newer holder. Stop, and acquire the lock again.';
  END IF;
  RAISE 'fence: "%": the fence was not advanced to token %', resource_name, holder_token
    USING ERRCODE = 'ZC002', HINT = 'Pass --fence for this lock, or call conch_fence_advance after acquiring it and before reading.';
END $$;

-- Internal: ends a connection. A connection belongs to its login role, whose privileges the caller lacks after SET ROLE.
-- A gateway such as PostgREST relies on SET ROLE to confine its users. The login role's privileges therefore serve only a caller that
-- may advance fences, and only against the connection of a holder.
CREATE OR REPLACE FUNCTION conch_fence_disconnect(backend int) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
  caller_role text := current_setting('role');
BEGIN
  PERFORM pg_terminate_backend(backend);
EXCEPTION WHEN insufficient_privilege THEN
  IF NOT has_column_privilege($name$@schema@.conch_fence$name$, 'token', 'UPDATE') THEN
    RAISE;
  END IF;
  -- A transaction that has ended in the meantime no longer blocks the caller, so that is no error.
  IF EXISTS (
    SELECT FROM pg_stat_activity WHERE pid = backend AND datname = current_database() AND (application_name LIKE 'conch:%'
      OR pid IN (SELECT pid FROM pg_locks WHERE relation = $name$@schema@.conch_fence$name$::regclass AND mode <> 'AccessShareLock'))
  ) THEN
    SET LOCAL ROLE NONE;
    PERFORM pg_terminate_backend(backend);
    PERFORM set_config('role', caller_role, true);
  END IF;
END $$;

-- Internal: ends the transactions that block a higher token, unless a still higher token has been announced.
--   * fence.SQL.Check in Go updates the row, so the row's xmax names its transaction.
--   * conch_fence_check holds an advisory lock on the hash of the resource and its token.
--   * The first fence.SQL.Check of a resource inserts a row that others cannot see. That transaction is known only if no
--     other transaction uses the table.
CREATE OR REPLACE FUNCTION conch_fence_terminate(resource_name text, holder_token bigint) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
  PERFORM @schema@.conch_fence_disconnect(pid) FROM (
    WITH held AS (
      SELECT * FROM pg_locks WHERE granted AND pid <> pg_backend_pid()
    ), users AS (
      SELECT DISTINCT pid FROM held
      WHERE relation = $name$@schema@.conch_fence$name$::regclass AND mode IN ('RowShareLock', 'RowExclusiveLock')
        AND database = (SELECT oid FROM pg_database WHERE datname = current_database())
    ), fence AS (
      SELECT xmax AS locker, token, next FROM @schema@.conch_fence WHERE resource = resource_name
    )
    SELECT pid FROM users JOIN held USING (pid), fence
    WHERE token < holder_token AND greatest(token, next) <= holder_token AND (transactionid = locker
      OR (locktype = 'advisory' AND ((classid::bigint << 32) | objid::bigint) = hashtextextended(resource_name, token)))
    UNION
    SELECT pid FROM users WHERE NOT EXISTS (SELECT FROM fence) AND (SELECT count(*) FROM users) = 1
  ) AS stale;
EXCEPTION WHEN insufficient_privilege THEN
  RAISE 'fence: "%": cannot end the transaction of the previous holder: %', resource_name, SQLERRM
    USING ERRCODE = 'ZC006',
      HINT = 'Run all holders as one role, or grant pg_signal_backend to this role and run no holder as a superuser.';
END $$;

-- Internal: ends the open transactions whose application name lists a replaced token. They can no longer write, but they can
-- hold locks, such as those of SELECT FOR UPDATE.
CREATE OR REPLACE FUNCTION conch_fence_evict(resource_name text, stale_token bigint, stale_kind text) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
  backend int;
BEGIN
  -- Usually no connection has the token, and this test is much cheaper than the views below.
  IF NOT EXISTS (SELECT FROM pg_stat_get_activity(NULL) WHERE application_name LIKE 'conch:%' || stale_token || '%') THEN
    RETURN;
  END IF;
  -- Another cell can have issued the same number to a current holder.
  IF EXISTS (SELECT FROM @schema@.conch_fence WHERE token = stale_token AND kind IS DISTINCT FROM stale_kind) THEN
    RETURN;
  END IF;
  FOR backend IN
    SELECT pid FROM pg_stat_activity
    WHERE datname = current_database() AND pid <> pg_backend_pid() AND pid IN (SELECT pid FROM pg_locks)
      AND application_name ~ ('^conch:([0-9]+,)*' || stale_token || '($|,| - )')
  LOOP
    BEGIN
      PERFORM @schema@.conch_fence_disconnect(backend);
    EXCEPTION WHEN insufficient_privilege THEN
      RAISE WARNING 'fence: "%": cannot end process % of the previous holder, which may hold locks: %', resource_name, backend, SQLERRM
        USING HINT = 'Run all holders as one role, or grant pg_signal_backend to this role and run no holder as a superuser.';
    END;
  END LOOP;
END $$;

-- Lists the protected tables and their resources, without partitions.
CREATE OR REPLACE FUNCTION conch_fence_tables() RETURNS TABLE (name text, id oid, resource text)
LANGUAGE sql STABLE AS $$
  SELECT format('%s.%I', relnamespace::regnamespace, relname), tgrelid,
    convert_from(substr(tgargs, 1, length(tgargs) - 1), getdatabaseencoding()) -- A zero byte ends each argument.
  FROM pg_trigger JOIN pg_class ON pg_class.oid = tgrelid
  WHERE tgname = 'conch_fence' AND tgnargs = 1 AND NOT EXISTS (SELECT FROM pg_inherits WHERE inhrelid = tgrelid)
$$;

-- Internal: returns the topmost ancestor of a table, or the table itself. pg_partition_root does not cover INHERITS.
CREATE OR REPLACE FUNCTION conch_fence_root(member oid) RETURNS regclass
LANGUAGE plpgsql STABLE STRICT AS $$
BEGIN
  RETURN coalesce(@schema@.conch_fence_root((SELECT min(inhparent) FROM pg_inherits WHERE inhrelid = member)), member::regclass);
END $$;

-- Internal: lists a table and all its descendants, each with the resource that protects it, or NULL.
CREATE OR REPLACE FUNCTION conch_fence_members(target oid) RETURNS TABLE (member regclass, resource text)
LANGUAGE sql STABLE AS $$
  WITH RECURSIVE tree (id) AS (SELECT target UNION SELECT inhrelid FROM pg_inherits JOIN tree ON inhparent = id)
  SELECT id::regclass, convert_from(substr(tgargs, 1, length(tgargs) - 1), getdatabaseencoding())
  FROM tree LEFT JOIN pg_trigger ON tgrelid = id AND tgname = 'conch_fence' AND tgnargs = 1
$$;

-- Internal: returns the statements that take a table and its descendants from all other resources, or an empty string.
CREATE OR REPLACE FUNCTION conch_fence_drop_others(target oid, resource_name text) RETURNS text
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$ -- With this path, each name prints with its schema.
  SELECT coalesce(string_agg(format('DROP TRIGGER conch_fence ON %s; ', member), '' ORDER BY member), '')
  FROM @schema@.conch_fence_members(target) WHERE resource <> resource_name
$$;

-- Lists the reasons why a stale holder could write to a protected table. The resource is NULL if a problem affects all resources.
CREATE OR REPLACE FUNCTION conch_fence_problems() RETURNS TABLE (name text, resource text, problem text, remedy text)
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp SET jit = off AS $$ -- With this path, each name prints with its schema.
  WITH protected AS (
    SELECT tgrelid::regclass AS id, tgenabled, tgfoid,
      convert_from(substr(tgargs, 1, length(tgargs) - 1), getdatabaseencoding()) AS resource
    FROM pg_trigger WHERE tgname = 'conch_fence' AND tgnargs = 1
  ), relatives AS (
    SELECT inhrelid::regclass AS id, inhparent, resource, 'it is an unprotected partition of ' || id AS problem
    FROM protected JOIN pg_inherits ON inhparent = id
    UNION ALL
    SELECT inhparent::regclass, inhparent, resource, 'it is the unprotected parent of ' || id
    FROM protected JOIN pg_inherits ON inhrelid = id
  )
  SELECT id::text, resource, 'its trigger is disabled', format('ALTER TABLE %s ENABLE TRIGGER conch_fence', id)
  FROM protected WHERE tgenabled NOT IN ('O', 'A')
  UNION ALL
  SELECT id::text, resource, problem, @schema@.conch_fence_drop_others(@schema@.conch_fence_root(inhparent), resource) ||
    format('CALL %s(%L, %L)', $name$@schema@.conch_fence_protect$name$, @schema@.conch_fence_root(inhparent), resource)
  FROM relatives WHERE (id, resource) NOT IN (SELECT id, resource FROM protected)
  UNION ALL
  SELECT id::text, resource, 'it checks the fences of a second installation, in the schema ' || pronamespace::regnamespace,
    @schema@.conch_fence_drop_others(@schema@.conch_fence_root(id), resource) ||
    format('CALL %s(%L, %L)', $name$@schema@.conch_fence_protect$name$, @schema@.conch_fence_root(id), resource)
  FROM protected JOIN pg_proc ON pg_proc.oid = tgfoid WHERE pronamespace <> $name$@schema@$name$::regnamespace
  UNION ALL
  SELECT tgrelid::regclass::text, NULL, 'its trigger is disabled, so an advance does not wait for open transactions',
    format('ALTER TABLE %s ENABLE ALWAYS TRIGGER conch_fence_drain', tgrelid::regclass)
  FROM pg_trigger
  WHERE tgrelid = $name$@schema@.conch_fence$name$::regclass AND tgname = 'conch_fence_drain' AND tgenabled NOT IN ('O', 'A')
$$;

-- Internal: returns the name that stands for a resource and its siblings: orders/* for orders/3.
CREATE OR REPLACE FUNCTION conch_fence_wildcard(resource_name text) RETURNS text
LANGUAGE sql IMMUTABLE AS $$
  SELECT regexp_replace(resource_name, '/[^/]*$', '/*')
$$;

-- Internal: reports whether a relation has the trigger, or is a view of tables that all have it, as after a rename without downtime.
CREATE OR REPLACE FUNCTION conch_fence_is_protected(target oid) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
  RETURN EXISTS (
    WITH RECURSIVE sources (id) AS (
      SELECT target
      UNION
      SELECT refobjid FROM sources JOIN pg_rewrite r ON ev_class = id AND rulename = '_RETURN'
        JOIN pg_depend ON classid = 'pg_rewrite'::regclass AND objid = r.oid AND refclassid = 'pg_class'::regclass
    )
    SELECT FROM sources JOIN pg_class c ON c.oid = id AND relkind <> 'v' LEFT JOIN pg_trigger ON tgrelid = id AND tgname = 'conch_fence'
    HAVING bool_and(tgrelid IS NOT NULL));
END $$;

-- Internal: lists the recorded tables that are gone, with the unprotected table that now has the name, if there is one.
-- A table that has kept its OID and lost its trigger is not listed, because its protection was removed on purpose.
-- A protected view is listed without a replacement, so that its name stays recorded.
CREATE OR REPLACE FUNCTION conch_fence_lost_tables(resource_name text) RETURNS TABLE (name text, entry jsonb, replacement oid)
LANGUAGE sql STABLE AS $$
  SELECT key, value, CASE WHEN NOT @schema@.conch_fence_is_protected(c.oid) THEN c.oid END
  FROM @schema@.conch_fence CROSS JOIN jsonb_each(tables)
    LEFT JOIN pg_class c ON relname = (parse_ident(key))[2]::name AND format('%s.%I', relnamespace::regnamespace, relname) = key
  WHERE resource = resource_name AND c.oid IS DISTINCT FROM (value ->> 'id')::oid
    AND NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = c.oid AND tgname = 'conch_fence')
$$;

-- Internal: returns the tables that a resource protects now, in the format of the column tables.
CREATE OR REPLACE FUNCTION conch_fence_current_tables(resource_name text) RETURNS jsonb
LANGUAGE plpgsql STABLE SET plan_cache_mode = force_generic_plan AS $$
DECLARE
  prefix text := @schema@.conch_fence_wildcard(resource_name);
BEGIN
  RETURN (SELECT coalesce(jsonb_object_agg(name, jsonb_build_object('id', id, 'resource', resource)), '{}')
    FROM @schema@.conch_fence_tables() WHERE resource IN (resource_name, prefix));
END $$;

-- Internal: records the tables of a resource. It skips a locked row, so that a repeated advance does not wait for its own holder.
CREATE OR REPLACE FUNCTION conch_fence_record_tables(resource_name text) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
  entries jsonb;
BEGIN
  SELECT coalesce(jsonb_object_agg(name, entry), '{}') || @schema@.conch_fence_current_tables(resource_name) INTO entries
  FROM @schema@.conch_fence_lost_tables(resource_name);
  UPDATE @schema@.conch_fence SET tables = entries
  WHERE resource = (SELECT resource FROM @schema@.conch_fence WHERE resource = resource_name AND tables <> entries FOR UPDATE SKIP LOCKED);
END $$;

-- Internal: protects the tables that have replaced protected tables.
CREATE OR REPLACE FUNCTION conch_fence_repair(resource_name text, must_succeed boolean) RETURNS void
LANGUAGE plpgsql SET lock_timeout = '5s' AS $$
DECLARE
  lost record;
  remedy text;
BEGIN
  FOR lost IN SELECT * FROM @schema@.conch_fence_lost_tables(resource_name) WHERE replacement IS NOT NULL LOOP
    BEGIN
      CALL @schema@.conch_fence_protect(lost.replacement::regclass, lost.entry ->> 'resource');
      RAISE WARNING 'fence: "%": the table % was replaced, and accepted stale writes until now', resource_name, lost.name
        USING HINT = 'Reload it with TRUNCATE, or call conch_fence_protect in the transaction that replaces it.';
    EXCEPTION WHEN OTHERS THEN
      remedy := format('As the owner of the table, run: %4$sCALL conch_fence_protect(%1$L, %2$L). '
        'To leave it unprotected, run: UPDATE conch_fence SET tables = tables - %3$L',
        (SELECT CASE relkind WHEN 'v' THEN 'TABLE_BEHIND_THE_VIEW' ELSE lost.name END FROM pg_class WHERE oid = lost.replacement),
        lost.entry ->> 'resource', lost.name, @schema@.conch_fence_drop_others(lost.replacement, lost.entry ->> 'resource'));
      IF must_succeed THEN
        RAISE 'fence: "%": the table % was replaced, and cannot be protected again: %', resource_name, lost.name, SQLERRM
          USING ERRCODE = 'ZC008', HINT = remedy;
      END IF;
      RAISE WARNING 'fence: "%": the table % was replaced, and accepts stale writes: %', resource_name, lost.name, SQLERRM
        USING HINT = remedy;
    END;
  END LOOP;
  PERFORM @schema@.conch_fence_record_tables(resource_name);
END $$;

-- Internal: rejects a holder that could write to a table of shards with a stale token. Such a table accepts the token of any shard's
-- fence, so a holder must not have two of its shards, and two cells must not issue its tokens.
CREATE OR REPLACE FUNCTION conch_fence_validate_shard(resource_name text, holder_token bigint, holder_kind text) RETURNS void
LANGUAGE plpgsql SET plan_cache_mode = force_generic_plan SET enable_sort = off AS $$ -- A plan that sorts would read all siblings.
DECLARE
  prefix text := @schema@.conch_fence_wildcard(resource_name);
  cell text := split_part(holder_kind, ' of ', 2);
  tokens text[];
  listed text;
  sibling record;
BEGIN
  IF prefix NOT LIKE '%/*' THEN
    RETURN;
  END IF;
  IF cell IS NOT NULL THEN
    -- If any sibling is in another cell, so is the first or the last sibling in the index conch_fence_cell.
    WITH siblings AS NOT MATERIALIZED (
      SELECT resource, kind, split_part(kind, ' of ', 2) AS issuer FROM @schema@.conch_fence
      WHERE regexp_replace(resource, '/[^/]*$', '/*') = prefix AND kind IS NOT NULL AND resource <> resource_name
    )
    SELECT * INTO sibling
    FROM ((TABLE siblings ORDER BY issuer LIMIT 1) UNION ALL (TABLE siblings ORDER BY issuer DESC LIMIT 1)) AS ends WHERE issuer <> cell;
    IF FOUND AND EXISTS (SELECT FROM @schema@.conch_fence_tables() WHERE resource = prefix) THEN
      RAISE 'fence: "%": "%" belongs to the %, and all shards of % must be in one cell',
        resource_name, sibling.resource, sibling.kind, prefix
        USING ERRCODE = 'ZC007', HINT = 'To change the cell, stop all holders and delete the rows of all shards from conch_fence.';
    END IF;
  END IF;
  -- The connection's tokens belong to this holder only if they include its token.
  tokens := string_to_array(@schema@.conch_fence_tokens(), ',');
  IF (holder_token::text = ANY (tokens)) IS NOT TRUE THEN
    tokens := ARRAY[holder_token::text];
  END IF;
  FOREACH listed IN ARRAY tokens LOOP
    CONTINUE WHEN CASE WHEN listed ~ '^[0-9]+$' THEN listed::numeric > 9223372036854775807 ELSE true END;
    FOR sibling IN SELECT resource FROM @schema@.conch_fence WHERE token = listed::bigint AND resource <> resource_name LOOP
      CONTINUE WHEN @schema@.conch_fence_wildcard(sibling.resource) <> prefix;
      EXIT WHEN NOT EXISTS (SELECT FROM @schema@.conch_fence_tables() WHERE resource = prefix);
      RAISE 'fence: "%": this holder already has "%", and a table of % cannot fence a holder of two shards',
        resource_name, sibling.resource, prefix
        USING ERRCODE = 'ZC004', HINT = 'Acquire each shard separately. If the Conch cluster was recreated instead, '
          'stop all holders and delete the rows of all shards from conch_fence.';
    END LOOP;
  END LOOP;
END $$;

-- Commits a new holder's token, so that earlier holders can no longer write. Call it after acquiring the lock and before
-- reading. Transactions of the previous holder get 200 ms to finish, and are then ended. The first holder_kind that is not
-- NULL stays with the fence, and a holder of another kind is rejected. Each attempt takes one of these steps:
--   1. Announce the token in the column next. Later checks fail, so the set of transactions to wait for only shrinks.
--   2. Store the token, which waits for those transactions.
--   3. End the previous holder's other transactions, and protect replaced tables.
CREATE OR REPLACE PROCEDURE conch_fence_advance(resource_name text, holder_token bigint, holder_kind text)
LANGUAGE plpgsql AS $$
DECLARE
  fence record;
  previous_token bigint;
  reset_command text := format('stop all holders and run: DELETE FROM conch_fence WHERE resource = %L', resource_name);
BEGIN
  PERFORM @schema@.conch_fence_validate(resource_name, holder_token);
  PERFORM @schema@.conch_fence_validate_shard(resource_name, holder_token, holder_kind);
  FOR attempt IN 1..100 LOOP
    -- Inside a transaction block, this fails with "invalid transaction termination". Use autocommit.
    COMMIT;
    SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
    SELECT token, next, greatest(token, next) AS seen, kind, tables INTO fence FROM @schema@.conch_fence WHERE resource = resource_name;
    IF fence.kind <> holder_kind THEN
      RAISE 'fence: "%": the fence belongs to the %, not to the %', resource_name, fence.kind, holder_kind
        USING ERRCODE = 'ZC007', HINT = 'These holders do not exclude each other. To change the owner of the fence, ' || reset_command;
    ELSIF fence.seen > holder_token THEN
      RAISE 'fence: "%": token % is stale: % has been seen', resource_name, holder_token, fence.seen
        USING ERRCODE = 'ZC001', HINT = 'The lock has a newer holder. If the Conch cluster was recreated instead, ' || reset_command;
    ELSIF fence.token = holder_token THEN
      IF previous_token IS NOT NULL THEN
        PERFORM @schema@.conch_fence_evict(resource_name, previous_token, fence.kind);
      END IF;
      IF fence.tables <> @schema@.conch_fence_current_tables(resource_name) THEN
        PERFORM @schema@.conch_fence_repair(resource_name, holder_kind IS NOT NULL);
      END IF;
      RETURN;
    END IF;
    previous_token := fence.token;
    BEGIN
      SET LOCAL lock_timeout = '200ms';
      IF fence.token IS NULL THEN
        INSERT INTO @schema@.conch_fence (resource, token, kind, tables)
        VALUES (resource_name, holder_token, holder_kind, @schema@.conch_fence_current_tables(resource_name)) ON CONFLICT DO NOTHING;
      ELSIF fence.next IS DISTINCT FROM holder_token THEN
        UPDATE @schema@.conch_fence SET next = holder_token, kind = coalesce(kind, holder_kind)
        WHERE resource = resource_name AND greatest(token, next) < holder_token AND (kind <> holder_kind) IS NOT TRUE;
      ELSE
        UPDATE @schema@.conch_fence
        SET token = holder_token, next = NULL, tables = tables || @schema@.conch_fence_current_tables(resource_name)
        WHERE resource = resource_name AND token < next AND next = holder_token;
      END IF;
    EXCEPTION
      WHEN lock_not_available THEN PERFORM @schema@.conch_fence_terminate(resource_name, holder_token);
      WHEN deadlock_detected THEN NULL;
    END;
  END LOOP;
  RAISE 'fence: "%": cannot advance to token %: another transaction has locked the fence for 20 s', resource_name, holder_token
    USING ERRCODE = 'ZC005', HINT = 'Find the transaction in pg_locks or pg_prepared_xacts, and end it.';
END $$;

-- Advances the fence for a holder of any kind.
CREATE OR REPLACE PROCEDURE conch_fence_advance(resource_name text, holder_token bigint)
LANGUAGE plpgsql AS $$
BEGIN
  CALL @schema@.conch_fence_advance(resource_name, holder_token, NULL);
END $$;

-- Returns the connection's tokens, separated by commas: from conch.token, or else from an application name such as conch:12,15.
-- Behind a pooler, a client without a name inherits another client's name. A name therefore counts only if it came in the startup
-- packet, or if PgBouncer has appended the client's address, which shows that PgBouncer names every client.
CREATE OR REPLACE FUNCTION conch_fence_tokens() RETURNS text
LANGUAGE plpgsql AS $$
DECLARE
  tokens text := current_setting('conch.token', true);
  client_name text;
BEGIN
  IF tokens <> '' THEN
    RETURN tokens;
  END IF;
  client_name := current_setting('application_name');
  IF client_name !~ '^conch:[0-9,]+($| - )' THEN
    RETURN NULL;
  END IF;
  -- Reading pg_settings is slow, so the session remembers a name that came in its startup packet.
  IF client_name NOT LIKE '% - %' AND client_name IS DISTINCT FROM current_setting('conch.startup_name', true) THEN
    IF NOT EXISTS (SELECT FROM pg_settings WHERE name = 'application_name' AND source = 'client') THEN
      RETURN NULL;
    END IF;
    PERFORM set_config('conch.startup_name', client_name, false);
  END IF;
  RETURN split_part(substr(client_name, length('conch:') + 1), ' ', 1);
END $$;

-- Internal: the trigger of protected tables. Its argument is the resource name of conch_fence_protect.
CREATE OR REPLACE FUNCTION conch_fence_trigger() RETURNS trigger
LANGUAGE plpgsql SET search_path = @schema@, pg_temp AS $$ -- An earlier script needs the path while it replaces the other routines.
DECLARE
  setting text := @schema@.conch_fence_tokens();
  -- The checks that this transaction has passed. A rollback to a savepoint undoes an entry together with the check's lock.
  passed text[] := nullif(current_setting('conch.passed', true), '');
  entry text := setting || ' ' || TG_ARGV[0];
  tokens bigint[];
  holder_token bigint;
  resource_name text;
  unused text; -- An assignment is faster than PERFORM.
BEGIN
  IF entry = ANY (passed) THEN
    RETURN NULL;
  ELSIF setting IS NULL THEN
    RAISE 'fence: "%": a write to % needs the setting conch.token', TG_ARGV[0], TG_TABLE_NAME
      USING ERRCODE = 'ZC003', HINT = 'Run the program under its lock with --fence. If you did, its driver does not send the token: '
        'pass $PGAPPNAME as the application name of the connection.';
  ELSIF setting !~ '^[0-9]+(,[0-9]+)*$' THEN
    RAISE 'fence: "%": conch.token is "%": must be a fencing token', TG_ARGV[0], setting USING ERRCODE = 'ZC004';
  ELSIF length(setting) >= 19 AND 9223372036854775807 < ANY (string_to_array(setting, ',')::numeric[]) THEN
    RAISE 'fence: "%": conch.token is "%": must be a fencing token below 2^63', TG_ARGV[0], setting USING ERRCODE = 'ZC004';
  END IF;
  tokens := string_to_array(setting, ',');
  IF cardinality(tokens) = 1 AND TG_ARGV[0] NOT LIKE '%/*' THEN
    unused := @schema@.conch_fence_check(TG_ARGV[0], tokens[1]);
  ELSE
    -- No two shards have the same token: see conch_fence_validate_shard. A query with ANY would be planned for every call.
    FOREACH holder_token IN ARRAY tokens LOOP
      SELECT resource INTO resource_name FROM @schema@.conch_fence
      WHERE token = holder_token AND TG_ARGV[0] IN (resource, @schema@.conch_fence_wildcard(resource));
      EXIT WHEN FOUND;
    END LOOP;
    IF resource_name IS NULL THEN
      RAISE 'fence: "%": token % is stale, or belongs to another lock', TG_ARGV[0], setting
        USING ERRCODE = 'ZC001', HINT = 'Stop, and acquire the lock of this table with --fence.';
    END IF;
    unused := @schema@.conch_fence_check(resource_name, holder_token);
  END IF;
  unused := set_config('conch.passed', array_append(passed, entry)::text, true);
  RETURN NULL;
END $$;

-- Makes a table and its existing partitions reject writes unless the connection has the newest token of the resource.
-- The resource PREFIX/* stands for every resource directly under PREFIX. A table has only one resource.
CREATE OR REPLACE PROCEDURE conch_fence_protect(target regclass, resource_name text)
LANGUAGE plpgsql AS $$
DECLARE
  member regclass;
  members oid[];
  taken record;
  reference record;
BEGIN
  PERFORM @schema@.conch_fence_validate(resource_name, 1);
  -- A statement trigger fires only for the table that the statement names.
  IF NOT EXISTS (SELECT FROM pg_class WHERE oid = target AND relkind IN ('r', 'p')) THEN
    RAISE 'fence: % is not a table', target USING ERRCODE = 'ZC004';
  ELSIF EXISTS (SELECT FROM pg_inherits WHERE inhrelid = target) THEN
    RAISE 'fence: % can be written through its parent table: protect the parent', target USING ERRCODE = 'ZC004';
  END IF;
  EXECUTE format('LOCK TABLE %s IN SHARE ROW EXCLUSIVE MODE', target); -- A concurrent call must see the triggers of this call.
  SELECT * INTO taken FROM @schema@.conch_fence_members(target) WHERE resource <> resource_name LIMIT 1;
  IF FOUND THEN
    RAISE 'fence: "%": % is already protected by "%", and a table can have only one lock', resource_name, taken.member, taken.resource
      USING ERRCODE = 'ZC004', HINT = format('Use that lock. To move the table instead, run in one transaction: %sCALL %s(%L, %L)',
        @schema@.conch_fence_drop_others(target, resource_name), $name$@schema@.conch_fence_protect$name$, target, resource_name);
  END IF;
  FOR member IN SELECT tree.member FROM @schema@.conch_fence_members(target) AS tree LOOP
    EXECUTE format('CREATE OR REPLACE TRIGGER conch_fence BEFORE INSERT OR UPDATE OR DELETE OR TRUNCATE ON %s '
      'FOR EACH STATEMENT EXECUTE FUNCTION %s(%L)', member, $name$@schema@.conch_fence_trigger$name$, resource_name);
    members := members || member::oid;
  END LOOP;
  -- The action of a foreign key is a statement on this table, and fires the trigger even if it matches no row.
  FOR reference IN
    SELECT conname, confrelid::regclass AS parent, concat_ws(' or ',
      CASE WHEN confdeltype IN ('c', 'n', 'd') THEN 'deleting any row' END,
      CASE WHEN confupdtype IN ('c', 'n', 'd') THEN 'changing any key' END) AS action
    FROM pg_constraint WHERE contype = 'f' AND conrelid = ANY (members) AND conparentid = 0
      AND confrelid NOT IN (SELECT id FROM @schema@.conch_fence_tables() WHERE resource = resource_name)
  LOOP
    CONTINUE WHEN reference.action = '';
    RAISE WARNING 'fence: "%": % of % now needs the lock too, because the foreign key % writes to %',
      resource_name, reference.action, reference.parent, reference.conname, target
      USING HINT = 'Make those changes under the lock, change the foreign key to NO ACTION, or drop it and let the holder remove orphans.';
  END LOOP;
END $$;

-- Where PUBLIC may not execute new routines, the roles that may advance need the routines that version 1.3.0 lacked.
DO $$
DECLARE
  holder text;
BEGIN
  FOR holder IN
    SELECT CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END
    FROM pg_proc, aclexplode(coalesce(proacl, acldefault('f', proowner)))
    WHERE oid = $name$@schema@.conch_fence_advance(text, bigint, text)$name$::regprocedure
  LOOP
    EXECUTE 'GRANT EXECUTE ON FUNCTION conch_fence_disconnect, conch_fence_root, conch_fence_problems, conch_fence_is_protected, '
      'conch_fence_current_tables, conch_fence_members, conch_fence_drop_others TO ' || holder;
  END LOOP;
END $$;

$routines$, '@schema@', quote_ident(current_schema())); END $install$;
