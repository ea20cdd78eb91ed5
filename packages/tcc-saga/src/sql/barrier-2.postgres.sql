-- The caller and a digest of the input, as JSON. They tell apart calls that have the same key.
alter table tx_barrier add column stamp text
