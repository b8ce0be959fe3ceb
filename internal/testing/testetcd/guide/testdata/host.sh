# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash
#
# The host of a reader, in namespaces of its own. It runs the file "commands", which has one section of the page.
#
# The daemon has the addresses 127.0.0.1 and 10.0.0.1, unless the section starts one. The reader's etcd is at 10.0.0.9,
# with TLS if the section says https://10.0.0.9. ca.pem has its authority. Only files in the working directory are
# writable, and they last from section to section.
set -Eeuo pipefail

mount --bind . /mnt
cd /mnt
mount -o remount,bind,ro /
mount -t tmpfs tmpfs /tmp
mount -t tmpfs tmpfs /run
ip link set lo up
for host in 1 2 3 9; do
	ip address add 10.0.0.$host/32 dev lo
done
export PATH=/mnt/bin:$PATH

await() {
	local end=$((SECONDS + 60))
	until "$@" >/tmp/awaited 2>&1; do
		if [ $SECONDS -ge $end ]; then
			tail /tmp/awaited /tmp/*.log
			return 1
		fi
		sleep 0.05
	done
}

# A reader gives each program that does not end a terminal of its own. start runs it until it prints a text.
start() {
	local log
	log=$(mktemp /tmp/XXXXXX.log)
	env "${@:2}" >"$log" 2>&1 &
	await grep -q "$1" "$log"
}

evensong() {
	if [ "$1" != serve ]; then
		command evensong "$@"
		return
	fi
	start "etcd's clients is ready" evensong "$@"
	daemon=$!
}

# An etcd that the section starts replaces the daemon.
etcd() {
	kill "$daemon"
	wait "$daemon"
	start 'ready to serve client requests' etcd "$@"
}

has_mirror() { [ "$(command etcdctl --endpoints "$1" get mirrored --print-value-only)" = yes ]; }

etcdctl() {
	if [[ " $* " != *" make-mirror "* ]]; then
		command etcdctl "$@"
		return
	fi
	command etcdctl "$@" &
	command etcdctl put mirrored yes
	await has_mirror "${*: -1}"
}

if ! grep -q 'evensong serve' commands; then
	evensong serve --name a --data-voters a --state-dir /tmp/state --etcd-listen 127.0.0.1:2379,10.0.0.1:2379
fi
if grep -q 10.0.0.9 commands && ! grep -q '^ *etcd ' commands; then
	url=http://10.0.0.9:2379
	if grep -q https://10.0.0.9 commands; then
		url=https://10.0.0.9:2379
	fi
	start 'ready to serve client requests' etcd --data-dir /tmp/etcd --listen-client-urls $url \
		--advertise-client-urls $url --cert-file etcd.crt --key-file etcd.key
	await command etcdctl --endpoints $url --cacert ca.pem put old value
fi

trap 'echo "this command fails: $BASH_COMMAND"' ERR
# shellcheck disable=SC1091 # the test writes the file
. ./commands
