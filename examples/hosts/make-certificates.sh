#!/bin/sh
# Usage: make-certificates.sh HOST...
# Creates the folder HOST/tls for each host. All later runs use the CA of the first one.
set -eu
umask 077
new="openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"

[ -e ca.key ] || $new -days 3650 -subj "/CN=clusterlink engines" -keyout ca.key -out ca.pem \
    -addext "keyUsage=critical,keyCertSign"

for host in "$@"; do
    mkdir -p "$host/tls"
    cp ca.pem "$host/tls/"
    # A process is also a client of the other processes.
    $new -days 365 -subj "/CN=$host" -CA ca.pem -CAkey ca.key -keyout "$host/tls/host.key" -out "$host/tls/host.pem" \
        -addext "basicConstraints=critical,CA:FALSE" -addext "subjectAltName=DNS:$host" \
        -addext "extendedKeyUsage=serverAuth,clientAuth"
done
