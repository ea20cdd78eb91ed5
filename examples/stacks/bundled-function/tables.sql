create table orders (id serial primary key, item text not null, status text not null default 'placed');
create table mail (order_id integer not null);
