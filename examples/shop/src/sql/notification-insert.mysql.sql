insert into notification (order_id, message_id, recipient, text) values (?, ?, ?, ?)
