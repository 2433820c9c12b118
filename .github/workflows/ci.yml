name: CI

on:
  push:
    branches: [main]
    tags: ["v*"]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  # On a tag, the last entry builds the real artifacts, and installs each of them.
  test:
    name: ${{ matrix.command }}
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    strategy:
      fail-fast: false
      matrix:
        command: ${{ fromJSON(github.ref_type == 'tag' && '[".ci/run", "cargo xtask test --long dist"]' || '[".ci/run"]') }}
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: ./.github/actions/toolchains
      - name: Install the tools
        run: sudo env "PATH=$PATH" .ci/install --long
      - name: Allow the namespaces that the installation tests create
        run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
      # Some installation tests need root.
      - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" ${{ matrix.command }}
      - if: endsWith(matrix.command, 'dist')
        uses: actions/upload-artifact@v7
        with:
          name: chronik-${{ github.ref_name }}
          path: target/packages/
          if-no-files-found: error
