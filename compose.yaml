# The servers of `npm run demo -- --infra real`. Start them with `docker compose up --wait`, and remove them with
# `docker compose down --volumes`. They listen on this machine only, on ports that leave the usual ones to yours.
name: quorate-shop

x-patience: &patience
  interval: 2s
  timeout: 10s
  retries: 60

services:
  postgres:
    image: postgres:17
    environment:
      POSTGRES_PASSWORD: quorate
    ports: ['127.0.0.1:14432:5432']
    healthcheck:
      <<: *patience
      # By TCP: the server that the image sets itself up with listens on a socket only.
      test: [CMD, pg_isready, --host=127.0.0.1, --username=postgres]
  mariadb:
    image: mariadb:11.4
    environment:
      MARIADB_ROOT_PASSWORD: quorate
    ports: ['127.0.0.1:14306:3306']
    healthcheck:
      <<: *patience
      test: [CMD, healthcheck.sh, --connect, --innodb_initialized]
  redis:
    image: redis:7.4
    ports: ['127.0.0.1:14379:6379']
    healthcheck:
      <<: *patience
      test: [CMD, redis-cli, ping]
  rabbitmq:
    image: rabbitmq:4.1
    environment:
      RABBITMQ_DEFAULT_USER: quorate
      RABBITMQ_DEFAULT_PASS: quorate
    ports: ['127.0.0.1:14672:5672']
    healthcheck:
      <<: *patience
      # RabbitMQ's own tools would run as root, and may create Erlang's cookie before the server does.
      test: [CMD, bash, -c, ': > /dev/tcp/127.0.0.1/5672']
