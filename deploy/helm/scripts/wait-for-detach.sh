# Waits at most $1 seconds until every pod of the DaemonSet `weir-uninstall` is ready.

account=/var/run/secrets/kubernetes.io/serviceaccount
url=https://kubernetes.default.svc/apis/apps/v1/namespaces/$(<$account/namespace)/daemonsets/weir-uninstall

# Prints a number of the DaemonSet's status.
number() {
    [[ $object =~ \"$1\":\ *([0-9]+) ]] && echo "${BASH_REMATCH[1]}"
}

while ((SECONDS < $1)); do
    object=$(curl -fsS --max-time 10 --cacert $account/ca.crt -H @<(echo "Authorization: Bearer $(<$account/token)") "$url")
    hosts=$(number desiredNumberScheduled)
    detached=$(number numberReady)
    [[ -n $(number observedGeneration) && $detached == "$hosts" ]] && exit 0
    sleep 1
done
echo "Only ${detached:-0} of ${hosts:-all} hosts have removed the kernel program. Run \`weir-node --detach-all\` on the others, or reboot them."
echo "Then delete the DaemonSet weir-uninstall, which would disturb another installation."
exit 1
