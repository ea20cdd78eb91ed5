-- The index of labels, each as name=value. Only sagas with labels have rows here.
create table saga_instance_label (
  label text not null,
  id text not null references saga_instance (id) on delete cascade,
  primary key (label, id)
);

create index saga_instance_label_id on saga_instance_label (id);

-- The progress of the steps in flight. It counts only while the saga has this fence and its lease.
create table saga_instance_progress (
  id text primary key references saga_instance (id) on delete cascade,
  fence bigint not null,
  steps text not null
);
