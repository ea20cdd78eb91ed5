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
  # The steps of .ci/run, each on a machine of its own.
  tests:
    name: ${{ matrix.run }}
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    strategy:
      fail-fast: false
      matrix:
        run:
          - npm run check
          - npm run demo
          - TEST_TIER=quick npm test -- --shard=1/2
          - TEST_TIER=quick npm test -- --shard=2/2
          - npm run test:slow -- --shard=1/4
          - npm run test:slow -- --shard=2/4
          - npm run test:slow -- --shard=3/4
          - npm run test:slow -- --shard=4/4
    # Debian and root: the tests install the servers that they need, as on a fresh machine. PostgreSQL wants more shared
    # memory than a container gets. A machine that vanishes is one whose packets are dropped.
    container:
      image: node:26-bookworm
      options: --shm-size=1g --init --cap-add=NET_ADMIN
    steps:
      - uses: actions/checkout@v4
        with:
          # Some checks run the code of earlier releases.
          fetch-depth: 0
      # The checkout belongs to another user than the container's.
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: apt-get update && apt-get install -y --no-install-recommends iptables chromium
      - name: Java, for Apache Kafka
        if: contains(matrix.run, 'test:slow')
        run: apt-get install -y --no-install-recommends default-jre-headless maven
      # MongoDB and the emulator of SQS come from conda-forge.
      - uses: mamba-org/setup-micromamba@v2
      - uses: actions/cache@v4
        with:
          path: ~/.npm
          key: npm-${{ hashFiles('package-lock.json') }}
          restore-keys: npm-
      - run: ${{ matrix.run }}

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
      image: node:26-bookworm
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
      MYSQL_URL: mysql://root:secret@mysql:3306/mysql?allowPublicKeyRetrieval=true
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      # Some of these files also run on MongoDB, which comes from conda-forge.
      - uses: mamba-org/setup-micromamba@v2
      - run: >-
          grep -rl "'mysql'" packages/*/test/integration examples/*/test/integration --include='*.test.ts'
          | xargs npm test -- --project integration
