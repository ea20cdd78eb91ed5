-- From 001-barrier-earlier to 001-barrier. Participants of the earlier release keep working.
alter table tx_barrier
  drop constraint tx_barrier_op_check,
  add constraint tx_barrier_op_check check (op in ('try', 'confirm', 'cancel', 'run', 'compensate'));
