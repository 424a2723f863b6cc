apiVersion: v2
name: weir
description: Limits on packets and requests that hold for all edge hosts of a cluster together
home: https://example.org/weir
version: 0.8.0
appVersion: "0.8.0"
# The chart uses sidecar containers and the field `appArmorProfile`.
kubeVersion: ">=1.30.0-0"
