-- The migration of revision b00bc5fe for the rule of the products' IDs. Databases that have run it must keep working.
SELECT source."id" AS value FROM "public"."products" AS source LIMIT 0;
CREATE TABLE IF NOT EXISTS "public".peercache_changes (
    id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    cache text NOT NULL, kind text NOT NULL, value text
);
CREATE TABLE IF NOT EXISTS "public".peercache_triggers (name text PRIMARY KEY, version text NOT NULL);
CREATE OR REPLACE FUNCTION "public".peercache_key_cc1a04cdefc0e72b() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
SET search_path = pg_catalog, pg_temp SET bytea_output = hex SET DateStyle = ISO SET TimeZone = UTC
AS $peercache$
DECLARE
    row_count text := current_setting('peercache.peercache_key_cc1a04cdefc0e72b', true);
    changed text[];
BEGIN
    IF row_count = 'all' OR to_regclass('"public".peercache_changes') IS NULL THEN
        RETURN NULL;
    END IF;
    IF TG_LEVEL = 'ROW' AND row_count IS DISTINCT FROM '1001' THEN
        BEGIN
            changed := ARRAY[OLD."id"::text, NEW."id"::text];
        EXCEPTION WHEN OTHERS THEN
            changed := NULL;
        END;
    END IF;
    IF changed IS NOT NULL THEN
        INSERT INTO "public".peercache_changes (cache, kind, value)
        SELECT 'products', 'key', '' || image
        FROM (VALUES (changed[1]), (nullif(changed[2], changed[1] COLLATE "C"))) AS images (image)
        WHERE image IS NOT NULL;
        RETURN NULL;
    END IF;
    INSERT INTO "public".peercache_changes (cache, kind) VALUES ('products', 'all');
    PERFORM set_config('peercache.peercache_key_cc1a04cdefc0e72b', 'all', true);
    RETURN NULL;
END $peercache$;
DO $peercache$ BEGIN
    REVOKE ALL ON FUNCTION "public".peercache_key_cc1a04cdefc0e72b() FROM PUBLIC;
    EXECUTE 'GRANT EXECUTE ON FUNCTION "public".peercache_key_cc1a04cdefc0e72b() TO '
        || (SELECT relowner::regrole FROM pg_class WHERE oid = '"public"."products"'::regclass);
END $peercache$;
DO $peercache$ BEGIN
    IF NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = '"public"."products"'::regclass AND tgname = 'peercache_key_cc1a04cdefc0e72b') THEN
        CREATE TRIGGER peercache_key_cc1a04cdefc0e72b AFTER INSERT OR UPDATE OR DELETE ON "public"."products" FOR EACH ROW
        WHEN (CASE current_setting('peercache.peercache_key_cc1a04cdefc0e72b', true)
            WHEN '1001' THEN false
            WHEN 'all' THEN false
            ELSE set_config('peercache.peercache_key_cc1a04cdefc0e72b', (coalesce(nullif(current_setting('peercache.peercache_key_cc1a04cdefc0e72b', true), ''), '0')::integer + 1)::text, true) IS NOT NULL
        END)
        EXECUTE FUNCTION "public".peercache_key_cc1a04cdefc0e72b();
    END IF;
    IF NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = '"public"."products"'::regclass AND tgname = 'peercache_key_cc1a04cdefc0e72b_truncate') THEN
        CREATE TRIGGER peercache_key_cc1a04cdefc0e72b_truncate AFTER TRUNCATE ON "public"."products" EXECUTE FUNCTION "public".peercache_key_cc1a04cdefc0e72b();
    END IF;
    IF EXISTS (SELECT FROM pg_trigger WHERE tgfoid = '"public".peercache_key_cc1a04cdefc0e72b()'::regprocedure AND tgenabled <> 'A') THEN
        ALTER TABLE "public"."products" ENABLE ALWAYS TRIGGER peercache_key_cc1a04cdefc0e72b, ENABLE ALWAYS TRIGGER peercache_key_cc1a04cdefc0e72b_truncate;
    END IF;
END $peercache$;
