# Checks the files of this directory, the interfaces in $INTERFACES, and the Secrets in $FLEET_SECRET and $HEADERS_SECRET.
#
#   check.sh [VARIABLE=SECRET/KEY...]      each VARIABLE has the value of that key of a Secret

fail() {
    echo "$1"
    exit 1
}

for file in regions limits requests limits-with-forgetAfter; do
    [[ -s $file ]] || continue
    report=$(weir check $file) || fail "$report"
    kind=limits
    [[ $(weir check --json $file 2>/dev/null) =~ \"document\":\"([a-z]+) ]] && kind=${BASH_REMATCH[1]}
    [[ $file == "$kind"* ]] || fail "$file: this value has a $kind file, expected a $file file"
done
for entry; do
    IFS='=/' read -r variable name key <<<"$entry"
    [[ -n ${!variable} ]] || fail "existingSecret: there is no Secret $name with the key '$key'"
done
[[ -e $WEIR_SECRET_FILE ]] || fail "existingSecret: there is no Secret $FLEET_SECRET with the key 'fleet.secret'"
weir-node --check --config node.toml --grpc-advertise localhost || exit
[[ ! -e gate.toml ]] || weir-gate --check --config gate.toml || exit
for interface in $INTERFACES; do
    [[ -e /sys/class/net/$interface ]] || fail "node.interfaces: $HOSTNAME has no $interface, but $(ls -m /sys/class/net)"
done
[[ -z $HEADERS_SECRET || -n $(ls /etc/weir/secrets) ]] || fail "gate.headersSecret: there is no Secret $HEADERS_SECRET with any key"
