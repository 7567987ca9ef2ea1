# Values for the Helm chart kube-prometheus-stack on Rutter:
#   helm install monitoring prometheus-community/kube-prometheus-stack -f kube-prometheus-stack.yaml
# docs/guides/operations/monitoring.md explains them, and kube_prometheus.py tests them.
#
# These panels stay empty:
# - those for goroutines, because Rutter is not written in Go;
# - the kubelet's for RPCs, the cgroup manager, the relist interval, the number of volumes and
#   errors of the configuration, because an agent has no such parts;
# - those for the disk traffic of containers, on kernels that do not count it with cgroup v1.
# There are no counts of DNS queries. Agents report failures in their Node and as Events.

# These programs do not exist, because members and agents do their work. Each line removes a target
# with its alerts and its dashboard.
coreDns: {enabled: false}
kubeControllerManager: {enabled: false}
kubeEtcd: {enabled: false}
kubeProxy: {enabled: false}
kubeScheduler: {enabled: false}

defaultRules:
  disabled:
    # A member sends no requests to itself.
    KubeClientErrors: true
    # The kubelet's port gets its certificate when a client connects. If that fails, the target is
    # down, which has its own alert.
    KubeletServerCertificateExpiration: true
    KubeletServerCertificateRenewalErrors: true
