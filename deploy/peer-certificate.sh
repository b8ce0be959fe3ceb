#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
#
# Creates the files for mutual TLS between daemons, in the working directory. NAME is the setting PeerName.
#
#   ca.key            the authority's key. Keep it away from the daemons
#   ca.crt            PeerCA
#   tls.crt, tls.key  PeerCertificate and PeerKey, valid for a year. All daemons can share them
#
# Run it again to renew the certificate. It keeps an existing authority.
set -eu
name=${1:?usage: sh peer-certificate.sh NAME}
umask 077
work=$(mktemp -d)
trap 'rm -r "$work"' EXIT

request() { openssl req -newkey ec -pkeyopt ec_paramgen_curve:P-256 -pkeyopt ec_param_enc:named_curve -nodes "$@"; }

if [ ! -e ca.crt ]; then
	request -subj "/CN=authority of Evensong daemons" -keyout ca.key -out "$work/ca.csr"
	printf '%s\n' basicConstraints=critical,CA:TRUE keyUsage=critical,keyCertSign subjectKeyIdentifier=hash \
		>"$work/ca.ext"
	openssl x509 -req -sha256 -in "$work/ca.csr" -signkey ca.key -days 3650 -extfile "$work/ca.ext" -out ca.crt
fi

# A daemon both accepts and dials, so its certificate needs both usages.
request -subj "/CN=Evensong daemon" -keyout "$work/tls.key" -out "$work/tls.csr"
printf '%s\n' "subjectAltName=DNS:$name" extendedKeyUsage=serverAuth,clientAuth authorityKeyIdentifier=keyid \
	>"$work/tls.ext"
openssl x509 -req -sha256 -in "$work/tls.csr" -CA ca.crt -CAkey ca.key -set_serial "0x$(openssl rand -hex 16)" \
	-days 365 -extfile "$work/tls.ext" -out "$work/tls.crt"
mv "$work/tls.key" "$work/tls.crt" .
