/** The server's own tables, with two users. */
export const TABLES = `
  create table users (id text primary key, address text not null);
  create table assets (
    id text primary key, owner text not null references users on delete cascade, content text not null, kind text, problem text,
    version int generated always as identity
  );
  create table renditions (asset text not null references assets on delete cascade, kind text not null, release int not null);
  create table mails (idempotency_key text primary key, asset text not null);
  insert into users values ('ann', 'ann@example.com'), ('bob', 'bob@example.com')`;
