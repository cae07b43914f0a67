-- The application's tables. Catalog.swift and Samples.swift (Tests/Integration/Sources/peercache-feed-test) have their caches and rules.
CREATE TABLE products (id bigint PRIMARY KEY, category integer, price integer NOT NULL, name text, code uuid);

CREATE EXTENSION citext;
CREATE COLLATION caseless (provider = icu, locale = 'und-u-ks-level2', deterministic = false);
CREATE TYPE color AS ENUM ('red', 'green');
CREATE DOMAIN positive AS integer CHECK (VALUE > 0);
CREATE SCHEMA "Other schema";
CREATE TABLE "Other schema"."it's ""odd"" \" (
    part integer, price integer,
    "uuid" uuid, "enum" color, "domain" positive,
    "citext" citext, "caseless" text COLLATE caseless, "char" char(5), "numeric" numeric(10, 2), "timestamp" timestamptz
) PARTITION BY LIST (part);
CREATE TABLE first_part PARTITION OF "Other schema"."it's ""odd"" \" FOR VALUES IN (1);
