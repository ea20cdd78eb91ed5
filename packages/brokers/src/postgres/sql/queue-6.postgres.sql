-- Members call queue_take_next.
drop function if exists queue_take(text, text[], text, float8, integer, boolean)
