select order_id as "order", recipient, text, sent_at as "sentAt"
from notification
where order_id = coalesce(?, order_id)
order by id desc
limit ?
