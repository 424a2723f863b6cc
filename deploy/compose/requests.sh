#!/bin/bash
# Sends one request to the gate of each named host, and prints the status of each answer.
#
#   requests.sh HOST...

set -euo pipefail

for host; do
    exec 3<>"/dev/tcp/$host/8080"
    printf 'GET / HTTP/1.1\r\nHost: %s\r\nConnection: close\r\n\r\n' "$host" >&3
    read -r _ status _ <&3
    echo "$host $status"
done
