-- Each release runs this whole file, so every statement must be able to run twice. The previous
-- release serves meanwhile, and again after a rollback, so keep each column that it uses.
CREATE TABLE IF NOT EXISTS orders (placed timestamptz);
