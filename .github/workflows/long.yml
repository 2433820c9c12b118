name: Long tests

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
    inputs:
      seed:
        description: The seed of an earlier run, to repeat it

permissions:
  contents: read

jobs:
  # Each run has a new seed. It is printed first, and again with the command that repeats a failed step.
  long:
    runs-on: ubuntu-24.04
    name: ${{ matrix.part }}
    timeout-minutes: 150
    strategy:
      fail-fast: false
      matrix:
        part: [rust, storage, simulations, faults, hot-paths, kafka, ecosystem, migrations, http, install, packages]
    env:
      SEED: ${{ inputs.seed }}
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: ./.github/actions/toolchains
      - name: Install the tools
        run: sudo env "PATH=$PATH" .ci/install --long
      - name: Allow the namespaces that the tests create
        run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
      # Some installation tests need root.
      - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" cargo xtask test --long ${{ matrix.part }} --no-skips ${SEED:+--seed "$SEED"}
