# The rights that it takes to run `weir` by `kubectl exec`.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{- include "weir.metadata" (list . "weir-operator") | nindent 2 }}
rules:
  - { apiGroups: [""], resources: [pods], verbs: [get, list] }
  - { apiGroups: [""], resources: [pods/exec], verbs: [create] }
  - { apiGroups: [""], resources: [pods/log], verbs: [get] }
  - { apiGroups: [apps], resources: [daemonsets], verbs: [get] }
---
# The cluster's sign-in decides who is in this group.
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{- include "weir.metadata" (list . "weir-operators") | nindent 2 }}
subjects:
  - { apiGroup: rbac.authorization.k8s.io, kind: Group, name: weir-operators }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: weir-operator }
