-- Tells how a finished transaction ended. Lists of prepared transactions only have the lower 32 bits of their ids, so this
-- is about the id nearest to the present that ends like the given one, as the server itself compares them.
with next as (select pg_snapshot_xmax(pg_current_snapshot())::text::numeric as id)
select pg_xact_status(
  (id + mod(mod($1::numeric - id, 4294967296) + 6442450944, 4294967296) - 2147483648)::text::xid8
) as status
from next
