name: CI
on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: true

jobs:
  gates:
    name: Node ${{ matrix.node }}
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        node: [20, 22, 24]
    # Debian and root: the tests install the servers that they need, as on a fresh machine. PostgreSQL wants more shared
    # memory than a container gets. A machine that vanishes is one whose packets are dropped.
    container:
      image: node:${{ matrix.node }}-bookworm
      options: --shm-size=1g --init --cap-add=NET_ADMIN
    steps:
      - uses: actions/checkout@v4
      - run: apt-get update && apt-get install -y --no-install-recommends iptables chromium
      - uses: actions/cache@v4
        with:
          path: ~/.npm
          key: npm-${{ matrix.node }}-${{ hashFiles('package-lock.json') }}
          restore-keys: npm-${{ matrix.node }}-
      - run: bash .ci/run
      - name: The demo
        run: npm run demo

  # Where nothing else is said, the tests of the mysql dialect run on MariaDB. Those that kill or restart a server do so here
  # too: they start one of their own.
  mysql:
    name: MySQL ${{ matrix.mysql }}
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    strategy:
      fail-fast: false
      matrix:
        mysql: ['8.4', '9.7']
    container:
      image: node:20-bookworm
      options: --shm-size=1g --init
    services:
      mysql:
        image: mysql:${{ matrix.mysql }}
        env:
          MYSQL_ROOT_PASSWORD: secret
        # By TCP: the server that the image sets itself up with listens on a socket only.
        options: >-
          --health-cmd "mysqladmin ping --host=127.0.0.1"
          --health-interval 5s
          --health-retries 30
    env:
      MYSQL_URL: mysql://root:secret@mysql:3306/mysql
    steps:
      - uses: actions/checkout@v4
      - run: >-
          grep -rl "'mysql'" packages/*/test/integration examples/*/test/integration --include='*.test.ts'
          | xargs npm test -- --project integration
