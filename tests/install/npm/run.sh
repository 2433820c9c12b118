#!/usr/bin/env bash
# The npm package, installed with npm into a project outside the checkout.
# `run.sh --measure` prints the time from start() to a ready broker instead.
# shellcheck source=tests/install/kit.sh
source "$(dirname "$0")/../kit.sh"
need_node
need_to_package curl
once "$here/package.json" "$here/package-lock.json" <(node -v) -- install_node_packages npm_config_ignore_scripts=true
artifacts npm

# The clients and tools are installed only once. Node finds them in the parent directory.
ln -s "$work/node_modules" "$project/node_modules"
mkdir "$project/app"
cd "$project/app" || exit
echo '{}' >package.json
npm install --save-dev --offline --cache "$project/cache" --no-audit --no-fund --loglevel=error \
  "$DIST"/chronik-*-npm-linux-"$(node -p process.arch)".tgz
cp "$here/suite.js" "$here/measure.js" .
if [ "${1:-}" = --measure ]; then
  node measure.js
  exit
fi

build_twice npm
export REPOSITORY=$repo PATH=$work/node_modules/.bin:$PATH
counted '^ *ok ' '^ *FAIL ' node --test-reporter="$repo/tests/clients/reporter.mjs" \
  --test-reporter-destination=stdout "$@" suite.js
