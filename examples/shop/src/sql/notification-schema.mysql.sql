-- The same table as in notification-schema.sql, for MariaDB and MySQL.
create table notification (
  id bigint auto_increment primary key,
  order_id varchar(255) not null,
  message_id varchar(255) not null,
  recipient varchar(255) not null,
  text text not null,
  sent_at datetime(3) not null default (utc_timestamp(3))
) character set utf8mb4;
