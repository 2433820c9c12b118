#!/usr/bin/env bash
# The console's pages in Chromium, driven by Playwright. Also checks the types of the console's script, and lints it.
source "$(dirname "$0")/../common.sh"
need_node
# The headless shell comes first: the whole browser spends much of its CPU time on windows that nobody sees.
CHROMIUM=$(command -v chromium-headless-shell || command -v chromium || command -v chromium-browser || command -v google-chrome) ||
  need chromium
export CHROMIUM
# The job tests run on three nodes, with axe on every page.
: "${CHRONIK_SUITE_TIMEOUT:=1800}"
secured
node_tests
