# shellcheck shell=bash disable=SC2154
# Sourced after common.sh. This suite shares the packages of python-confluent, and starts its nodes with that suite's nodes.py.
need_python
confluent=$CHRONIK_CLIENTS_DIR/python-confluent
mkdir -p "$confluent"
here=$repo/tests/clients/python-confluent work=$confluent \
  once "$repo/tests/clients/python-confluent/requirements.txt" <(python3 -V) -- install_python_packages
export PYTHONPATH=$repo/tests/clients:$repo/tests/clients/python-confluent PYTHONDONTWRITEBYTECODE=1
# A node treats every CHRONIK_… environment variable as a setting, also xtask's CHRONIK_KAFKA.
export -n "${!CHRONIK_@}"
