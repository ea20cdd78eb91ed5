select steps from saga_instance_page where id = $1 and page < $2 and page >= $3::integer order by page
