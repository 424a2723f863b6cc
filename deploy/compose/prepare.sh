#!/bin/bash
# The service `prepare`: makes the secrets that are missing, and gives the volumes to the users of the images.

set -euo pipefail

# Makes the secret $1 unless it exists, and lets root and the group $2 read it.
secret() {
    [[ -e $1 ]] || weir secret new "$1"
    chown "0:$2" "$1"
    chmod 0640 "$1"
}

# Each has a volume of its own, so a container sees only those that it needs.
secret /secrets/fleet/secret weir
secret /secrets/ratelimit/secret 65532
secret /secrets/console/token weir
secret /secrets/zookeeper/password 0

# The daemons read the access token as `weir`, and the console's gate reads it as `weir-gate`.
chmod 0644 /secrets/console/token

# Without this login, any client of ZooKeeper's ports 2888 and 3888 could join as a server, and copy all data.
login=org.apache.zookeeper.server.auth.DigestLoginModule
password=$(</secrets/zookeeper/password)
install -m 0600 /dev/stdin /secrets/zookeeper/jaas.conf <<END
QuorumServer { $login required user_quorum="$password"; };
QuorumLearner { $login required username="quorum" password="$password"; };
END

# Images up to 0.8.0 have run as these users.
chown -R --from=999 weir: /volumes
chown -R --from=998 weir-gate: /volumes
