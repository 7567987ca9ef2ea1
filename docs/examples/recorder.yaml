# Runs `rutter record` in the cluster that it records. docs/guides/recording.md explains it.
#
# The recorder can only read. It may not read Secrets, so neither their values nor their names are
# in the recording. Its pod passes the Pod Security Standard `restricted`.
apiVersion: v1
kind: Namespace
metadata:
  name: rutter-recorder
  labels:
    pod-security.kubernetes.io/enforce: restricted
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: recorder, namespace: rutter-recorder}
---
# The built-in role `view` covers the workloads and their logs, and each custom kind whose operator
# has added it to that role.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: rutter-recorder-view}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: view}
subjects: [{kind: ServiceAccount, name: recorder, namespace: rutter-recorder}]
---
# The other kinds whose changes often break a workload.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: rutter-recorder}
rules:
- {verbs: [list, watch], apiGroups: [""], resources: [nodes, persistentvolumes]}
- verbs: [list, watch]
  apiGroups:
  - admissionregistration.k8s.io
  - apiextensions.k8s.io
  - apiregistration.k8s.io
  - networking.k8s.io
  - node.k8s.io
  - rbac.authorization.k8s.io
  - resource.k8s.io
  - scheduling.k8s.io
  - storage.k8s.io
  resources: ["*"]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: rutter-recorder}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: rutter-recorder}
subjects: [{kind: ServiceAccount, name: recorder, namespace: rutter-recorder}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: recorder, namespace: rutter-recorder}
spec:
  selector: {matchLabels: {app: rutter-recorder}}
  template:
    metadata: {labels: {app: rutter-recorder}}
    spec:
      serviceAccountName: recorder
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      containers:
      - name: recorder
        # `make dist` builds this image. Push it to a registry that your nodes can reach.
        image: registry.example.com/rutter:0.1.0
        # The printed commands name this context, so choose the name that your team uses.
        args: [record, --to=/data/recording, --context=prod, --container-logs, --keep-bytes=4GiB,
          --omit-forbidden]
        env:
        # The key of the hashes stays beside the recording, and never enters an export.
        - {name: XDG_STATE_HOME, value: /data/state}
        - {name: TMPDIR, value: /data}
        resources:
          requests: {cpu: 50m, memory: 256Mi}
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities: {drop: [ALL]}
        volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec:
      accessModes: [ReadWriteOnce]
      resources: {requests: {storage: 10Gi}}
