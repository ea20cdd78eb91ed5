-- Relays read with outbox_fetch_heads and outbox_fetch_keys, and publishers call outbox_insert or outbox_publish.
drop function if exists outbox_fetch(integer[], integer[], integer);

drop function if exists outbox_fetch(integer[], integer[], integer, text[]);

drop procedure if exists outbox_publish_hashed(text, text, text, text, text, integer, integer, integer)
