-- As in PostgreSQL; see there.
create table saga_instance_label (
  label text not null,
  id text not null references saga_instance (id) on delete cascade,
  primary key (label, id)
);

create index saga_instance_label_id on saga_instance_label (id);

create table saga_instance_progress (
  id text primary key references saga_instance (id) on delete cascade,
  fence integer not null,
  steps text not null
);
