-- The caller and a digest of the input, as JSON. They tell apart calls that have the same key.
alter table tx_barrier add column stamp text character set utf8mb4 collate utf8mb4_bin
