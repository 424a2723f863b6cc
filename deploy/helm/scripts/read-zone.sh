# Writes the zone of the node $NODE_NAME to the file $1. A daemon without a zone is better than none, so it never fails.

account=/var/run/secrets/kubernetes.io/serviceaccount
url=https://kubernetes.default.svc/api/v1/nodes/$NODE_NAME

# After a reboot the file is still there, and the API may not be reachable yet.
[[ -s $1 ]] && exit 0
: >"$1"
if ! object=$(curl -fsS --max-time 5 --retry 3 --retry-all-errors --cacert $account/ca.crt -H @<(echo "Authorization: Bearer $(<$account/token)") "$url"); then
    echo "The API does not describe $NODE_NAME, so this host has no zone until its pod is replaced."
elif [[ $object =~ \"topology\.kubernetes\.io/zone\":\ *\"([^\"]+)\" ]]; then
    echo "${BASH_REMATCH[1]}" | tee "$1"
else
    echo "$NODE_NAME has no label topology.kubernetes.io/zone."
fi
