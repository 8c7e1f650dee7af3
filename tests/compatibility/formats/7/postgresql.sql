-- Creates or upgrades quorlock's schema in PostgreSQL. The first client runs this. An administrator can run it instead, followed by:
--     GRANT USAGE ON SCHEMA quorlock TO the_user;
--     GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA quorlock TO the_user;
-- All times are microseconds by this server's clock. Keys are bytes, so the database's encoding does not matter.
--
-- Glossary. Older clients use these stored names, so they cannot change.
--   places   The table of holders and waiters, one row each. A row with a `fence` is a holder, and one without is a waiter.
--     token    The owner token of one acquire. Its first 32 characters identify the client.
--     weight   How much of the lock the row takes: its permits, 1 for a reader, or 2^32 for an exclusive lock.
--     room     The capacity: the semaphore's limit as this client has configured it, and otherwise 2^32.
--     ticket   The position in the FIFO queue.
--     ends     The expiry time, also in `kept`.
--     called   Whether the waiter has been notified that it can acquire the lock.
--   names    The table with the last fencing token (`fence`) of each key, and the `day` of that token.
--   kept     The table of small values that expire, such as job results.
--   take, outdate, look, keep, keys   The operations acquire, next_fence, inspect, write and scan of DatabaseSession (database/session.rs).
--   enter, fits, wake, lift, sweep    Helpers: serialize on a key, check admission, notify waiters, raise a fence, delete old rows.
--   Parameters: k is the key, t the token, `weighs` the weight, `knows` the capacity, `what` a label or value, `claim` the claim window,
--     `stay` the ticket to queue with (0 for a new one, NULL not to queue, -1 to leave the queue), `rest` the lock delay, `giver` the previous
--     owner's token, `under` the lock that must be held, `lowest` the least fence to set, `below` the fence under which holders are removed,
--     and `tell_next` whether to notify a waiter that cannot be admitted yet.
--   Results: `got` and `has` are a fence, `ahead` the number of earlier waiters, `number` the ticket, `ask_in` the time until the next
--     attempt, `ours` whether the token holds the lock, `who` a token, and `lasts` the remaining time. Without a grant, `got` is 0 if the
--     waiter was queued already, and otherwise NULL.
--
-- The comment on quorlock.places holds the version; version 1 has no comment. Clients of all versions share the schema, so a new version
-- must keep the name, parameters and meaning of every function. Replacing a function keeps its grants.
BEGIN ISOLATION LEVEL READ COMMITTED;
SET LOCAL search_path = pg_catalog, pg_temp;
SET LOCAL client_min_messages = warning;
SET LOCAL lock_timeout = '3s';

DO $$
DECLARE
  installed oid;
  creator pg_roles;
BEGIN
  PERFORM pg_advisory_xact_lock(hashtextextended('quorlock schema', 2));
  SELECT r.* INTO creator FROM pg_namespace n JOIN pg_roles r ON r.oid = n.nspowner WHERE n.nspname = 'quorlock';
  SELECT c.oid INTO installed FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace WHERE n.nspname = 'quorlock' AND c.relname = 'places';
  IF substring(obj_description(installed, 'pg_class') FROM '^quorlock schema version ([0-9]+)')::integer >= 7 THEN
    RAISE duplicate_object USING MESSAGE = 'the schema quorlock is up to date';
  END IF;
  PERFORM set_config('quorlock.is_new', (installed IS NULL)::text, true);
  IF installed IS NOT NULL THEN
    RETURN;
  ELSIF creator.oid IS NULL THEN
    CREATE SCHEMA quorlock;
  -- The owner of a schema can have code run with the permissions of whoever owns the functions in it.
  ELSIF pg_has_role(creator.oid, 'USAGE') THEN
    PERFORM set_config('role', creator.rolname, true);
  ELSIF NOT (creator.rolsuper OR creator.rolcreaterole OR creator.oid = (SELECT datdba FROM pg_database WHERE datname = current_database())) THEN
    RAISE insufficient_privilege USING MESSAGE = format('the schema quorlock is empty and belongs to the user %I', creator.rolname);
  END IF;

  -- `day` rarely changes, so a new fence usually updates no index.
  CREATE TABLE quorlock.names (key bytea PRIMARY KEY, fence bigint NOT NULL, day integer NOT NULL) WITH (fillfactor = 50);
  CREATE INDEX ON quorlock.names (day);
  CREATE TABLE quorlock.places (key bytea, token text COLLATE "C", weight bigint NOT NULL, room bigint NOT NULL, ticket bigint NOT NULL,
    fence bigint, ends bigint NOT NULL, label bytea NOT NULL, called boolean NOT NULL DEFAULT false, PRIMARY KEY (key, token));
  CREATE TABLE quorlock.kept (key bytea PRIMARY KEY, value bytea NOT NULL, ends bigint NOT NULL);
  CREATE INDEX ON quorlock.kept (ends);
END $$;

COMMENT ON TABLE quorlock.places IS 'quorlock schema version 7';

CREATE OR REPLACE FUNCTION quorlock.clock() RETURNS bigint LANGUAGE sql AS $$ SELECT (date_part('epoch', clock_timestamp()) * 1000000)::bigint $$;

-- Serializes the operations on a key until the commit, deletes its expired holders and waiters, and returns the time.
-- If a waiter has not reacted to its notification, all waiters of its client are deleted. The client is notified, in case it was only paused.
CREATE OR REPLACE FUNCTION quorlock.enter(k bytea, OUT now bigint) LANGUAGE plpgsql AS $$
DECLARE
  expired quorlock.places;
  earliest text;
BEGIN
  IF current_setting('transaction_isolation') <> 'read committed' THEN
    RAISE feature_not_supported USING MESSAGE = 'quorlock needs the isolation READ COMMITTED';
  END IF;
  PERFORM pg_advisory_xact_lock(hashtextextended(encode(k, 'hex'), 0));
  now := clock();  -- only now: the line above may have waited
  FOR expired IN DELETE FROM places WHERE key = k AND ends <= now RETURNING * LOOP
    CONTINUE WHEN expired.fence IS NOT NULL OR NOT expired.called;
    WITH passed AS (DELETE FROM places WHERE key = k AND fence IS NULL AND left(token, 32) = left(expired.token, 32) RETURNING token, ticket)
      SELECT token INTO earliest FROM passed ORDER BY ticket LIMIT 1;
    IF FOUND THEN PERFORM pg_notify('quorlock_' || left(earliest, 32), earliest || ' 0'); END IF;
  END LOOP;
END $$;

-- Sets whether the commit waits for the disk. A crash may safely lose a release or a queue entry, but not a grant.
CREATE OR REPLACE FUNCTION quorlock.durable(yes boolean) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
  IF yes = (current_setting('synchronous_commit') = 'off') THEN
    PERFORM set_config('synchronous_commit', CASE WHEN yes THEN 'on' ELSE 'off' END, true);
  END IF;
END $$;

-- The admission rule of database/session.rs. `room` is the capacity.
CREATE OR REPLACE FUNCTION quorlock.fits(me quorlock.places) RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
  RETURN (SELECT coalesce(sum(weight), 0) + me.weight <= me.room FROM places
    WHERE key = me.key AND (fence IS NOT NULL OR ((ticket, token) < (me.ticket, me.token) AND room >= me.room)));
END $$;

-- Notifies each waiter that can be admitted, which then has the time `claim` to acquire, and tells the next one to check after that time.
-- If both belong to one client, which may be dead, it tells a waiter of another too. Deletes the waiters whose client no longer listens.
-- `now` is NULL if the caller has found that nobody can be admitted, and that all rows have the same capacity.
CREATE OR REPLACE FUNCTION quorlock.wake(k bytea, now bigint, claim bigint, tell_next boolean) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  p quorlock.places;
  stuck bigint := 0;
  previous quorlock.places;  -- the last waiter that has been notified
  suspect text;  -- its client, while no other one has been told
BEGIN
  FOR p IN SELECT * FROM places WHERE key = k AND fence IS NULL ORDER BY ticket, token LOOP
    IF p.room <= stuck THEN
      IF left(p.token, 32) <> suspect THEN
        PERFORM pg_notify('quorlock_' || left(p.token, 32), p.token || ' ' || claim / 1000);
        suspect := NULL;
      END IF;
      EXIT WHEN (stuck >= 4294967296 OR now IS NULL) AND suspect IS NULL;
      CONTINUE;
    END IF;
    IF pg_try_advisory_xact_lock(hashtextextended(left(p.token, 32), 1)) THEN
      DELETE FROM places WHERE key = k AND token = p.token;
    ELSIF p.called THEN
      previous := p;
    -- The second condition saves the query if that waiter alone excludes this one.
    ELSIF now IS NOT NULL AND (previous.room >= p.room AND previous.weight + p.weight > p.room) IS NOT TRUE AND fits(p) THEN
      previous := p;
      UPDATE places SET called = true, ends = now + claim WHERE key = k AND token = p.token;
      PERFORM pg_notify('quorlock_' || left(p.token, 32), p.token || ' 0');
      tell_next := true;
    ELSE
      stuck := p.room;
      IF tell_next THEN PERFORM pg_notify('quorlock_' || left(p.token, 32), p.token || ' ' || claim / 1000); END IF;
      IF tell_next AND left(p.token, 32) = left(previous.token, 32) THEN suspect := left(p.token, 32); END IF;
    END IF;
  END LOOP;
END $$;

-- Raises the key's fence by `step`, and to at least `lowest`.
CREATE OR REPLACE FUNCTION quorlock.lift(k bytea, lowest bigint, step integer, OUT lifted bigint) LANGUAGE plpgsql AS $$
BEGIN
  INSERT INTO names AS n VALUES (k, lowest, lowest / 86400000000) ON CONFLICT (key)
    DO UPDATE SET fence = greatest(n.fence + step, lowest), day = greatest(n.day, excluded.day) RETURNING fence INTO lifted;
END $$;

-- Deletes a batch of expired values, and of rows unused for a day. Skips locked rows. The last statement has no index.
CREATE OR REPLACE FUNCTION quorlock.sweep(now bigint) RETURNS void LANGUAGE plpgsql SET enable_seqscan = on AS $$
BEGIN
  DELETE FROM names WHERE key = ANY (ARRAY(SELECT key FROM names WHERE day < now / 86400000000 - 1 ORDER BY day LIMIT 1024 FOR UPDATE SKIP LOCKED));
  DELETE FROM kept WHERE key = ANY (ARRAY(SELECT key FROM kept WHERE ends < now ORDER BY ends LIMIT 1024 FOR UPDATE SKIP LOCKED));
  DELETE FROM places WHERE ctid = ANY (ARRAY(SELECT ctid FROM places WHERE ends < now - 86400000000 LIMIT 1024 FOR UPDATE SKIP LOCKED));
END $$;

-- The operations of DatabaseSession in database/session.rs.
--
-- Each use of a lock leaves a dead index entry. A plain index scan marks it as dead, but bitmap scans would follow it until the next vacuum.
-- A vacuum often finds a table nearly empty, and a sequential scan that is planned then would stay cached while the table grows.

CREATE OR REPLACE FUNCTION quorlock.take(k bytea, t text, weighs bigint, knows bigint, ttl bigint, what bytea, stay bigint, claim bigint,
  OUT got bigint, OUT ahead bigint, OUT number bigint, OUT ask_in bigint)
LANGUAGE plpgsql SECURITY DEFINER SET search_path = quorlock, pg_temp SET enable_bitmapscan = off SET enable_seqscan = off AS $$
DECLARE
  leaves boolean := stay < 0;
  now bigint;
  me places;
  last bigint;
  earlier bigint;
  next_expiry bigint;
  is_full boolean := false;
BEGIN
  stay := nullif(stay, -1);
  -- This takes the advisory lock of `enter`, which is called only to reject the isolation level, or if a row may have expired.
  IF current_setting('transaction_isolation') <> 'read committed' THEN PERFORM enter(k); END IF;
  PERFORM pg_advisory_xact_lock(hashtextextended(encode(k, 'hex'), 0));
  now := clock();
  SELECT * INTO me FROM places WHERE key = k AND token = t;
  last := me.ticket;
  -- Under overload, most requests join or leave the long queue of a lock that is full with holders and live, notified waiters.
  -- Nobody can be admitted then, so this one scan gives the reply. Checks, releases and short queues still delete dead waiters.
  IF (CASE WHEN FOUND THEN stay IS NULL AND me.fence IS NULL AND NOT me.called ELSE EXISTS (SELECT FROM places WHERE key = k) END) THEN
    me.ticket := coalesce(me.ticket, nullif(stay, 0));
    SELECT max(ticket), count(*) FILTER (WHERE fence IS NULL AND NOT called AND (ticket < me.ticket) IS NOT FALSE), min(ends),
        count(*) > 16 AND min(ends) > now AND bool_and(room = knows) AND knows <= coalesce(sum(weight) FILTER (WHERE fence IS NOT NULL
          OR (called AND (ticket < me.ticket) IS NOT FALSE AND NOT pg_try_advisory_xact_lock(hashtextextended(left(token, 32), 1)))), 0)
      INTO last, earlier, next_expiry, is_full FROM places WHERE key = k;
  END IF;
  IF last IS NOT NULL AND (next_expiry > now) IS NOT TRUE THEN
    now := enter(k);
    SELECT * INTO me FROM places WHERE key = k AND token = t;
    IF NOT FOUND THEN SELECT max(ticket) INTO last FROM places WHERE key = k; END IF;
  END IF;
  IF me.token IS NULL THEN
    me := (k, t, weighs, knows, coalesce(nullif(stay, 0), greatest(now, last + 1)), NULL, now, what, false);
  ELSIF me.fence IS NULL AND stay IS NOT NULL THEN
    -- One waiter of each client asks at least every 10 s, for all of them. Rows are forgotten after 30.
    got := 0;
    UPDATE places SET ends = now + 30000000
      WHERE key = k AND fence IS NULL AND NOT called AND ends < now + 20000000 AND left(token, 32) = left(t, 32);
  END IF;
  -- In the handoff of an exclusive lock (weight 2^32), there is nobody else to wake.
  IF last IS NOT NULL AND me.fence IS NULL AND NOT (me.called AND me.weight >= 4294967296 AND fits(me)) THEN
    IF NOT is_full THEN PERFORM wake(k, now, claim, false); END IF;
    IF is_full OR NOT fits(me) THEN
      IF stay IS NOT NULL THEN
        me.ends := now + 30000000;
        INSERT INTO places SELECT (me).* ON CONFLICT (key, token) DO UPDATE SET ends = me.ends, called = false;
      END IF;
      IF NOT is_full THEN
        SELECT count(*) FILTER (WHERE fence IS NULL AND NOT called AND ticket < me.ticket), min(ends)
          INTO earlier, next_expiry FROM places WHERE key = k;
      END IF;
      SELECT earlier, me.ticket, least(next_expiry - now, 10000000) INTO ahead, number, ask_in;
      IF leaves THEN
        DELETE FROM places WHERE key = k AND token = t;
        PERFORM wake(k, CASE WHEN NOT is_full THEN now END, claim, true);
      END IF;
      PERFORM durable(false);
      RETURN;
    END IF;
  END IF;
  got := me.fence;
  IF got IS NULL AND t LIKE '%r' THEN SELECT fence INTO got FROM names WHERE key = k; END IF;
  got := coalesce(got, lift(k, now, 1));
  INSERT INTO places VALUES (k, t, weighs, knows, me.ticket, got, now + ttl, what)
    ON CONFLICT (key, token) DO UPDATE SET fence = got, ends = excluded.ends;
  PERFORM durable(true);
  IF random() * 256 < 1 THEN PERFORM sweep(now); END IF;
END $$;

CREATE OR REPLACE FUNCTION quorlock.extend(k bytea, t text, ttl bigint, lowest bigint, OUT ours boolean)
LANGUAGE plpgsql SECURITY DEFINER SET search_path = quorlock, pg_temp SET enable_bitmapscan = off SET enable_seqscan = off AS $$
DECLARE
  now bigint := enter(k);
BEGIN
  UPDATE places SET ends = greatest(ends, now + ttl), fence = greatest(fence, lowest) WHERE key = k AND token = t AND fence IS NOT NULL;
  ours := FOUND;
  IF ours AND lowest > 0 THEN PERFORM lift(k, lowest, 0); END IF;
  PERFORM durable(true);
END $$;

CREATE OR REPLACE FUNCTION quorlock.release(k bytea, t text, rest bigint, claim bigint, OUT ours boolean)
LANGUAGE plpgsql SECURITY DEFINER SET search_path = quorlock, pg_temp SET enable_bitmapscan = off SET enable_seqscan = off AS $$
DECLARE
  now bigint := enter(k);
BEGIN
  IF rest > 0 THEN
    UPDATE places SET ends = now + rest WHERE key = k AND token = t RETURNING fence IS NOT NULL INTO ours;
  ELSE
    DELETE FROM places WHERE key = k AND token = t RETURNING fence IS NOT NULL INTO ours;
  END IF;
  ours := ours IS TRUE;
  PERFORM wake(k, now, claim, true), durable(rest > 0);
END $$;

CREATE OR REPLACE FUNCTION quorlock.adopt(k bytea, giver text, t text, weighs bigint, ttl bigint, claim bigint, OUT ours boolean)
LANGUAGE plpgsql SECURITY DEFINER SET search_path = quorlock, pg_temp SET enable_seqscan = off AS $$
DECLARE
  now bigint := enter(k);
BEGIN
  UPDATE places SET token = t, weight = weighs, ends = greatest(ends, now + ttl) WHERE key = k AND token IN (giver, t) AND fence IS NOT NULL;
  ours := FOUND;
  PERFORM wake(k, now, claim, false), durable(true);
END $$;

CREATE OR REPLACE FUNCTION quorlock.outdate(k bytea) RETURNS bigint
LANGUAGE plpgsql SECURITY DEFINER SET search_path = quorlock, pg_temp SET enable_seqscan = off AS $$
BEGIN
  RETURN lift(k, enter(k), 1);
END $$;

CREATE OR REPLACE FUNCTION quorlock.evict(k bytea, below bigint, claim bigint) RETURNS bigint
LANGUAGE plpgsql SECURITY DEFINER SET search_path = quorlock, pg_temp SET enable_seqscan = off AS $$
DECLARE
  now bigint := enter(k);
BEGIN
  DELETE FROM places WHERE key = k AND fence < below;
  PERFORM wake(k, now, claim, false), durable(true);
  RETURN lift(k, below, 0);
END $$;

-- Returns the holders and waiters in queue order, and the last fence in a row without a token.
CREATE OR REPLACE FUNCTION quorlock.look(k bytea) RETURNS TABLE (who text, has bigint, lasts bigint, what bytea)
LANGUAGE plpgsql SECURITY DEFINER SET search_path = quorlock, pg_temp SET enable_seqscan = off AS $$
BEGIN
  RETURN QUERY SELECT token, fence, ends - clock(), label FROM places WHERE key = k AND ends > clock() ORDER BY ticket, token;
  RETURN QUERY SELECT NULL, fence, 0::bigint, ''::bytea FROM names WHERE key = k;
END $$;

CREATE OR REPLACE FUNCTION quorlock.keep(k bytea, what bytea, ttl bigint, under bytea, t text) RETURNS boolean
LANGUAGE plpgsql SECURITY DEFINER SET search_path = quorlock, pg_temp SET enable_seqscan = off AS $$
BEGIN
  IF t IS NOT NULL THEN
    IF NOT extend(under, t, 0, 0) THEN RETURN false; END IF;
  END IF;
  IF ttl = 0 THEN
    DELETE FROM kept WHERE key = k;
  ELSE
    INSERT INTO kept VALUES (k, what, clock() + ttl) ON CONFLICT (key) DO UPDATE SET value = what, ends = excluded.ends;
  END IF;
  RETURN true;
END $$;

CREATE OR REPLACE FUNCTION quorlock.read(k bytea) RETURNS bytea
LANGUAGE plpgsql SECURITY DEFINER SET search_path = quorlock, pg_temp SET enable_seqscan = off AS $$
BEGIN
  RETURN (SELECT value FROM kept WHERE key = k AND ends > clock());
END $$;

CREATE OR REPLACE FUNCTION quorlock.keys(prefix bytea) RETURNS SETOF bytea
LANGUAGE plpgsql SECURITY DEFINER SET search_path = quorlock, pg_temp AS $$
BEGIN
  RETURN QUERY SELECT DISTINCT key FROM places WHERE position(prefix IN key) = 1 AND ends > clock();
END $$;

DO $$
DECLARE
  database_owner text := coalesce(to_regrole('pg_database_owner'), (SELECT datdba::regrole FROM pg_database WHERE datname = current_database()));
BEGIN
  -- pg_read_all_data has USAGE on every schema, which must not allow breaking a lock. An upgrade leaves the grants as they are.
  IF current_setting('quorlock.is_new')::boolean THEN
    REVOKE EXECUTE ON ALL FUNCTIONS IN SCHEMA quorlock FROM PUBLIC;
  END IF;
  -- One table that the database's owner cannot read makes its whole pg_dump fail.
  EXECUTE 'GRANT USAGE ON SCHEMA quorlock TO ' || database_owner;
  EXECUTE 'GRANT SELECT ON quorlock.names, quorlock.places, quorlock.kept TO ' || database_owner;
END $$;

COMMIT;
