-- Creates or upgrades quorlock's schema in PostgreSQL. The first client runs this. An administrator can run it instead, followed by:
--     GRANT USAGE ON SCHEMA quorlock TO the_user;
--     GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA quorlock TO the_user;
-- All times are microseconds by this server's clock. Keys are bytes, so the database's encoding does not matter.
--
-- The comment on quorlock.places holds the version; version 1 has no comment. Clients of all versions share the schema, so a new version
-- must keep the name, parameters and meaning of every function. Replacing a function keeps its grants.
BEGIN;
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
  IF substring(obj_description(installed, 'pg_class') FROM '^quorlock schema version ([0-9]+)')::integer >= 3 THEN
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

  -- `day` is that of the fence. It seldom changes, so that a new fence mostly touches no index.
  CREATE TABLE quorlock.names (key bytea PRIMARY KEY, fence bigint NOT NULL, day integer NOT NULL) WITH (fillfactor = 50);
  CREATE INDEX ON quorlock.names (day);
  -- Without a fence it waits. `called`: it has been told to come.
  CREATE TABLE quorlock.places (key bytea, token text COLLATE "C", weight bigint NOT NULL, room bigint NOT NULL, ticket bigint NOT NULL,
    fence bigint, ends bigint NOT NULL, label bytea NOT NULL, called boolean NOT NULL DEFAULT false, PRIMARY KEY (key, token));
  CREATE TABLE quorlock.kept (key bytea PRIMARY KEY, value bytea NOT NULL, ends bigint NOT NULL);
  CREATE INDEX ON quorlock.kept (ends);
END $$;

COMMENT ON TABLE quorlock.places IS 'quorlock schema version 3';

CREATE OR REPLACE FUNCTION quorlock.clock() RETURNS bigint LANGUAGE sql AS $$ SELECT (date_part('epoch', clock_timestamp()) * 1000000)::bigint $$;

-- Serializes the operations on a key until the commit, deletes its expired holders and waiters, and returns the time.
CREATE OR REPLACE FUNCTION quorlock.enter(k bytea, OUT now bigint) LANGUAGE plpgsql AS $$
BEGIN
  IF current_setting('transaction_isolation') <> 'read committed' THEN
    RAISE feature_not_supported USING MESSAGE = 'quorlock needs the isolation READ COMMITTED';
  END IF;
  PERFORM pg_advisory_xact_lock(hashtextextended(encode(k, 'hex'), 0));
  now := clock();  -- only now: the line above may have waited
  DELETE FROM places WHERE key = k AND ends <= now;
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
-- Deletes the waiters whose client no longer listens.
CREATE OR REPLACE FUNCTION quorlock.wake(k bytea, now bigint, claim bigint, tell_next boolean) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  p quorlock.places;
  stuck bigint := 0;
  previous quorlock.places;  -- the last waiter that has been notified
BEGIN
  FOR p IN SELECT * FROM places WHERE key = k AND fence IS NULL ORDER BY ticket, token LOOP
    CONTINUE WHEN p.room <= stuck;
    IF pg_try_advisory_xact_lock(hashtextextended(left(p.token, 32), 1)) THEN
      DELETE FROM places WHERE key = k AND token = p.token;
    ELSIF p.called THEN
      previous := p;
    -- The first condition saves the query if that waiter alone excludes this one.
    ELSIF (previous.room >= p.room AND previous.weight + p.weight > p.room) IS NOT TRUE AND fits(p) THEN
      previous := p;
      UPDATE places SET called = true, ends = now + claim WHERE key = k AND token = p.token;
      PERFORM pg_notify('quorlock_' || left(p.token, 32), p.token || ' 0');
      tell_next := true;
    ELSE
      stuck := p.room;
      IF tell_next THEN PERFORM pg_notify('quorlock_' || left(p.token, 32), p.token || ' ' || claim / 1000); END IF;
    END IF;
  END LOOP;
END $$;

-- Raises the key's fence by `step`, and to at least `lowest`.
CREATE OR REPLACE FUNCTION quorlock.lift(k bytea, lowest bigint, step integer, OUT lifted bigint) LANGUAGE plpgsql AS $$
BEGIN
  INSERT INTO names AS n VALUES (k, lowest, lowest / 86400000000) ON CONFLICT (key)
    DO UPDATE SET fence = greatest(n.fence + step, lowest), day = greatest(n.day, excluded.day) RETURNING fence INTO lifted;
END $$;

-- Deletes a batch of expired values, and of rows unused for a day. Skips locked rows.
CREATE OR REPLACE FUNCTION quorlock.sweep(now bigint) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
  DELETE FROM names WHERE key = ANY (ARRAY(SELECT key FROM names WHERE day < now / 86400000000 - 1 ORDER BY day LIMIT 1024 FOR UPDATE SKIP LOCKED));
  DELETE FROM kept WHERE key = ANY (ARRAY(SELECT key FROM kept WHERE ends < now ORDER BY ends LIMIT 1024 FOR UPDATE SKIP LOCKED));
  DELETE FROM places WHERE ctid = ANY (ARRAY(SELECT ctid FROM places WHERE ends < now - 86400000000 LIMIT 1024 FOR UPDATE SKIP LOCKED));
END $$;

-- The operations of DatabaseSession in database/session.rs. There, take is acquire, outdate is next_fence, look is inspect, keep is write,
-- and keys is scan. The table `places` has the holders and waiters, `names` the last fences, and `kept` the small values.
--
-- Each use of a lock leaves a dead index entry. A plain index scan marks it as dead, but bitmap scans would follow it until the next vacuum.

CREATE OR REPLACE FUNCTION quorlock.take(k bytea, t text, weighs bigint, knows bigint, ttl bigint, what bytea, stay bigint, claim bigint,
  OUT got bigint, OUT ahead bigint, OUT number bigint, OUT ask_in bigint)
LANGUAGE plpgsql SECURITY DEFINER SET search_path = quorlock, pg_temp SET enable_bitmapscan = off AS $$
DECLARE
  now bigint := enter(k);
  me places;
  last bigint;
BEGIN
  -- The caller's row if it has one, and otherwise the last in the queue.
  SELECT * INTO me FROM places WHERE key = k ORDER BY token = t DESC, ticket DESC LIMIT 1;
  last := me.ticket;
  IF me.token IS DISTINCT FROM t THEN
    me := (k, t, weighs, knows, coalesce(nullif(stay, 0), greatest(now, last + 1)), NULL, now, what, false);
  END IF;
  -- In the handoff of an exclusive lock (weight 2^32), there is nobody else to wake.
  IF last IS NOT NULL AND me.fence IS NULL AND NOT (me.called AND me.weight >= 4294967296 AND fits(me)) THEN
    PERFORM wake(k, now, claim, false);
    IF NOT fits(me) THEN
      -- A waiter asks every 10 s, and is forgotten after 30.
      IF stay IS NOT NULL THEN
        me.ends := now + 30000000;
        INSERT INTO places SELECT (me).* ON CONFLICT (key, token) DO UPDATE SET ends = me.ends, called = false;
      END IF;
      SELECT count(*) FILTER (WHERE fence IS NULL AND NOT called AND ticket < me.ticket), me.ticket, least(min(ends) - now, 10000000)
        INTO ahead, number, ask_in FROM places WHERE key = k;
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
LANGUAGE plpgsql SECURITY DEFINER SET search_path = quorlock, pg_temp SET enable_bitmapscan = off AS $$
DECLARE
  now bigint := enter(k);
BEGIN
  UPDATE places SET ends = greatest(ends, now + ttl), fence = greatest(fence, lowest) WHERE key = k AND token = t AND fence IS NOT NULL;
  ours := FOUND;
  IF ours AND lowest > 0 THEN PERFORM lift(k, lowest, 0); END IF;
  PERFORM durable(true);
END $$;

CREATE OR REPLACE FUNCTION quorlock.release(k bytea, t text, rest bigint, claim bigint, OUT ours boolean)
LANGUAGE plpgsql SECURITY DEFINER SET search_path = quorlock, pg_temp SET enable_bitmapscan = off AS $$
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
LANGUAGE plpgsql SECURITY DEFINER SET search_path = quorlock, pg_temp AS $$
DECLARE
  now bigint := enter(k);
BEGIN
  UPDATE places SET token = t, weight = weighs, ends = greatest(ends, now + ttl) WHERE key = k AND token IN (giver, t) AND fence IS NOT NULL;
  ours := FOUND;
  PERFORM wake(k, now, claim, false), durable(true);
END $$;

CREATE OR REPLACE FUNCTION quorlock.outdate(k bytea) RETURNS bigint
LANGUAGE plpgsql SECURITY DEFINER SET search_path = quorlock, pg_temp AS $$
BEGIN
  RETURN lift(k, enter(k), 1);
END $$;

CREATE OR REPLACE FUNCTION quorlock.evict(k bytea, below bigint, claim bigint) RETURNS bigint
LANGUAGE plpgsql SECURITY DEFINER SET search_path = quorlock, pg_temp AS $$
DECLARE
  now bigint := enter(k);
BEGIN
  DELETE FROM places WHERE key = k AND fence < below;
  PERFORM wake(k, now, claim, false), durable(true);
  RETURN lift(k, below, 0);
END $$;

-- Returns the holders and waiters in queue order, and the last fence in a row without a token.
CREATE OR REPLACE FUNCTION quorlock.look(k bytea) RETURNS TABLE (who text, has bigint, lasts bigint, what bytea)
LANGUAGE plpgsql SECURITY DEFINER SET search_path = quorlock, pg_temp AS $$
BEGIN
  RETURN QUERY SELECT token, fence, ends - clock(), label FROM places WHERE key = k AND ends > clock() ORDER BY ticket, token;
  RETURN QUERY SELECT NULL, fence, 0::bigint, ''::bytea FROM names WHERE key = k;
END $$;

CREATE OR REPLACE FUNCTION quorlock.keep(k bytea, what bytea, ttl bigint, under bytea, t text) RETURNS boolean
LANGUAGE plpgsql SECURITY DEFINER SET search_path = quorlock, pg_temp AS $$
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
LANGUAGE plpgsql SECURITY DEFINER SET search_path = quorlock, pg_temp AS $$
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
  -- Who may read all data has USAGE on every schema, and must not break a lock by that. An upgrade leaves the grants as they are.
  IF current_setting('quorlock.is_new')::boolean THEN
    REVOKE EXECUTE ON ALL FUNCTIONS IN SCHEMA quorlock FROM PUBLIC;
  END IF;
  -- One table that the database's owner cannot read makes its whole pg_dump fail.
  EXECUTE 'GRANT USAGE ON SCHEMA quorlock TO ' || database_owner;
  EXECUTE 'GRANT SELECT ON quorlock.names, quorlock.places, quorlock.kept TO ' || database_owner;
END $$;

COMMIT;
