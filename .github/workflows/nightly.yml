name: Nightly
on:
  schedule:
    - cron: '17 2 * * *'
  workflow_dispatch:

permissions:
  contents: read

jobs:
  simulation:
    name: Ten times as many seeds, others every night
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-node@v4
        with:
          node-version: 20
          cache: npm
      # A seed that fails prints the command that runs it again: mend the fault, and pin the seed in its test.
      - run: npm run fuzz -- topics --seed ${{ github.run_number }}0001 --runs 2000
      - run: npm run fuzz -- calls --no-releases --seed ${{ github.run_number }}0001 --runs 2000
      - run: npm test -- --project simulation --project unit
        env:
          SEED: ${{ github.run_number }}000001
          SEEDS: 10x
      # The scenarios of consensus are the dearest, so CI runs few of their seeds.
      - run: npm test -- --project simulation packages/raft-core packages/paxos-core packages/zab-core raft-locks
        env:
          SEED: ${{ github.run_number }}500001
          SEEDS: 30x

  planted-faults:
    name: The simulations find every planted fault
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-node@v4
        with:
          node-version: 20
          cache: npm
      - run: npm run test:planted-faults

  examples:
    name: The examples in all their variants
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      image: node:20-bookworm
      options: --shm-size=1g --init
    steps:
      - uses: actions/checkout@v4
      - run: apt-get update && apt-get install -y --no-install-recommends chromium
      - run: npm run test:examples

  mongodb:
    name: MongoDB with elections and shards
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-node@v4
        with:
          node-version: 20
          cache: npm
      # The tests take their servers from conda-forge.
      - uses: mamba-org/setup-micromamba@v2
      - run: npm run test:mongodb
      - run: npm run fuzz -- sagas --database mongodb --seed ${{ github.run_number }}001 --runs 500 --lanes 4

  kafka:
    name: Kafka itself, with three clients and failing nodes
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-node@v4
        with:
          node-version: 24
          cache: npm
      - uses: actions/setup-java@v4
        with:
          distribution: temurin
          java-version: 17
      - uses: mamba-org/setup-micromamba@v2
      - run: npm run test:kafka
      - run: npm run chaos -- --services --broker kafka --runs 5

  silence:
    name: The whole silence matrix, with refused accounts on every server
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    container:
      image: node:20-bookworm
      options: --shm-size=1g --init
    steps:
      - uses: actions/checkout@v4
      - run: npm run test:silent-servers

  stacks:
    name: The tarball in the stacks that people have
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    container:
      image: node:20-bookworm
      options: --shm-size=1g --init
    strategy:
      fail-fast: false
      matrix:
        script:
          [
            'test:nextjs',
            'test:bundled-function',
            'check:peers',
            'check:registry',
            'check:manual-commands',
            'check:migration-tools',
          ]
    steps:
      - uses: actions/checkout@v4
      - run: npm run ${{ matrix.script }}

  soak:
    name: Nothing grows in an hour on ${{ matrix.database }}
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix:
        database: [postgres, mysql, mongodb]
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-node@v4
        with:
          node-version: 20
          cache: npm
      - uses: mamba-org/setup-micromamba@v2
      - run: npm run soak -- --database ${{ matrix.database }} --minutes 60
