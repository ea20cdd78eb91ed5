-- What customers see of the shop's health; the newest row counts. The table is fenced.
create table status_page (
  id bigint generated always as identity primary key,
  writer text not null,
  fence bigint not null,
  text text not null,
  written_at timestamptz not null default clock_timestamp()
);

-- Writes of former holders that the fence has refused, kept to be shown.
create table refused_status (like status_page including all);
