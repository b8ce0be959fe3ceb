#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
#
# make.sh ETCD writes two files of that etcd program beside this script: a snapshot, and its database after a kill.
# It needs etcdctl, and the ports 23790 and 23800.
set -eu
here=$(realpath "$(dirname "$0")")
version=$("$1" --version | grep -o -m 1 '3\.[0-9]')
work=$(mktemp -d)
export ETCDCTL_ENDPOINTS=http://127.0.0.1:23790
"$1" --data-dir "$work" --listen-client-urls $ETCDCTL_ENDPOINTS --advertise-client-urls $ETCDCTL_ENDPOINTS \
	--listen-peer-urls http://127.0.0.1:23800 2>/dev/null &
pid=$!
trap 'rm -r "$work"; kill -9 $pid 2>/dev/null || true' EXIT
etcdctl --command-timeout 60s --dial-timeout 60s put a old
etcdctl put gone 1
etcdctl put a new
etcdctl put leased "" --lease "$(etcdctl lease grant 6000 | cut -d ' ' -f 2)"
etcdctl put $'\xff' "$(printf %09000d 0)"
etcdctl del gone
etcdctl compact --physical 7
etcdctl put again 1
etcdctl del again
etcdctl role add app
etcdctl role grant-permission --prefix app readwrite /app/
etcdctl role grant-permission app read a
etcdctl user add --no-password cert
etcdctl user grant-role cert app
etcdctl user add root:secret
etcdctl auth enable
etcdctl --user root:secret snapshot save "$work/snapshot"
kill -9 $pid
gzip -9n <"$work/snapshot" >"$here/snapshot-$version.gz"
gzip -9n <"$work/member/snap/db" >"$here/db-$version.gz"
