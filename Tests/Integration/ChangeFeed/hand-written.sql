-- The table and function that the manual used to give. Databases that have them must keep working.
CREATE TABLE IF NOT EXISTS peercache_changes (
    id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    cache text NOT NULL, kind text NOT NULL, value text
);

-- Arguments: cache, kind, column, optional prefix.
CREATE FUNCTION peercache_changed() RETURNS trigger
LANGUAGE plpgsql SET search_path FROM CURRENT AS $$
BEGIN
    IF TG_ARGV[1] = 'all' THEN
        INSERT INTO peercache_changes (cache, kind) VALUES (TG_ARGV[0], 'all');
    ELSE
        INSERT INTO peercache_changes (cache, kind, value)
        SELECT DISTINCT TG_ARGV[0], TG_ARGV[1], coalesce(TG_ARGV[3], '') || (image ->> TG_ARGV[2])
        FROM (VALUES (to_jsonb(OLD)), (to_jsonb(NEW))) AS images (image)
        WHERE image IS NOT NULL AND image -> TG_ARGV[2] IS DISTINCT FROM 'null';
    END IF;
    RETURN NULL;
END $$;
