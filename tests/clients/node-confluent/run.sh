#!/usr/bin/env bash
# @confluentinc/kafka-javascript, which is librdkafka for Node, and @confluentinc/schemaregistry.
source "$(dirname "$0")/../common.sh"
# Where its ready-made binary cannot be had, npm compiles librdkafka from the package (a few minutes, once);
# linked dynamically, so that this does not go and fetch the sources of zlib and OpenSSL as well, and without optimisation,
# which is most of the time that compiling takes.
need_node
need c++:g++ make python3
# node-gyp downloads Node's headers unless it is told where they are installed.
prefix=$(node -p 'path.resolve(process.execPath, "../..")')
if [ -z "${npm_config_nodedir:-}" ] && [ -f "$prefix/include/node/node.h" ]; then export npm_config_nodedir=$prefix; fi
node_tests CKJS_LINKING=dynamic CFLAGS="-O0 -g0" CXXFLAGS="-O0 -g0"
