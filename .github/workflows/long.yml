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
    timeout-minutes: 360
    env:
      SEED: ${{ inputs.seed }}
      # Both save disk space.
      CARGO_INCREMENTAL: 0
      CARGO_PROFILE_DEV_DEBUG: none
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
      - name: Install the tools
        run: sudo env "PATH=$PATH" .ci/install --long
      - name: Allow the namespaces that the tests create
        run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
      # Some installation tests need root.
      - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" cargo xtask test --long --no-skips ${SEED:+--seed "$SEED"}
