#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# Makes links to Evensong's C library in DIR/lib and DIR/include. They have the file names of the Spread toolkit.
# A file that is no link stays as it is, and ends the command.
set -eu
usage="usage: evensong-links DIR
Makes links to Evensong's C library in DIR/lib and DIR/include, with the file names of the Spread toolkit."
here=$(cd "$(dirname "$0")" && pwd -P)
lib=$here/build
include=$here/include/evensong
if [ -f "$here/../lib/libevensong.a" ]; then # this command is in the folder bin of an archive or an installation
	lib=$(dirname "$here")/lib
	include=$(dirname "$here")/include/evensong
fi

link() {
	if [ -e "$2" ] && [ ! -L "$2" ]; then
		echo "evensong-links: $2 exists" >&2
		exit 1
	fi
	rm -f "$2"
	ln -s "$1" "$2"
}

case "${1-}" in
-h | --help) echo "$usage"; exit ;;
-* | "") set -- ;;
esac
[ $# = 1 ] || { echo "$usage" >&2; exit 2; }
for file in "$lib/libevensong.so.1" "$lib/libevensong.a" "$include/sp.h"; do
	[ -f "$file" ] || { echo "evensong-links: $file is missing: install the library again" >&2; exit 1; }
done
mkdir -p "$1/lib" "$1/include"
for name in libspread libspread-core libtspread-core libspread-util; do
	link "$lib/libevensong.so" "$1/lib/$name.so.3"
	link "$lib/libevensong.so" "$1/lib/$name.so"
	link "$lib/libevensong.a" "$1/lib/$name.a"
done
# Programs that were linked with these names ask for the library by its own one. It can be in DIR/lib itself.
if [ ! -f "$1/lib/libevensong.so.1" ] || [ -L "$1/lib/libevensong.so.1" ]; then
	link "$lib/libevensong.so.1" "$1/lib/libevensong.so.1"
fi
for name in sp.h sp_func.h sp_events.h fl.h; do
	link "$include/$name" "$1/include/$name"
done
