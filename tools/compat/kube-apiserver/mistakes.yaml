# Mistakes that people often make in manifests. A schema accepts most of them. Each document has one,
# and the comment `# wrong` marks the line that `rutter check` must name. kubectl must fail for each
# document against kube-apiserver too.
apiVersion: apps/v1
kind: Deployment
metadata: {name: selector-differs}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata:
      labels: {app: wbe} # wrong
    spec: {containers: [{name: web, image: web}]}
---
apiVersion: extensions/v1beta1 # wrong
kind: Ingress
metadata: {name: removed-version}
---
apiVersion: apps/v1 # wrong
kind: deployment
metadata: {name: kind-in-lower-case}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: Upper_Case # wrong
---
apiVersion: v1
kind: ConfigMap
metadata: {name: number-as-value}
data:
  a: text
  port: 8080 # wrong
---
apiVersion: v1
kind: ConfigMap
metadata: {name: word-that-is-a-boolean}
data:
  country: NO # wrong
---
apiVersion: v1
kind: ConfigMap
metadata: {name: key-with-a-slash}
data:
  conf/app.ini: text # wrong
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: label-with-a-plus
  labels: {chart: web-1.0+build} # wrong
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: invalid-namespace
  namespace: team_a # wrong
---
apiVersion: v1
kind: Secret
metadata: {name: not-base64}
data:
  password: plain text! # wrong
---
apiVersion: v1
kind: Secret
metadata: {name: tls-without-key}
type: kubernetes.io/tls
data: {tls.crt: YQ==} # wrong
---
apiVersion: v1
kind: Service
metadata: {name: ports-without-names}
spec:
  ports:
  - {name: http, port: 80}
  - port: 443 # wrong
---
apiVersion: v1
kind: Service
metadata: {name: node-port-of-a-cluster-ip}
spec:
  ports:
  - port: 80
    nodePort: 30080 # wrong
---
apiVersion: v1
kind: Service
metadata: {name: protocol-in-lower-case}
spec:
  ports:
  - port: 80
    protocol: tcp # wrong
---
apiVersion: v1
kind: Pod
metadata: {name: misplaced-field}
spec:
  containers: [{name: web, image: web}]
  resources: {}
  env: [] # wrong
---
apiVersion: v1
kind: Pod
metadata: {name: mount-without-volume}
spec:
  containers:
  - name: web
    image: web
    volumeMounts:
    - {name: data, mountPath: /data} # wrong
---
apiVersion: v1
kind: Pod
metadata: {name: request-above-limit}
spec:
  containers:
  - name: web
    image: web
    resources:
      limits: {memory: 1Gi}
      requests: {memory: 2Gi} # wrong
---
apiVersion: v1
kind: Pod
metadata: {name: wrong-unit}
spec:
  containers:
  - name: web
    image: web
    resources:
      limits:
        memory: 512MB # wrong
---
apiVersion: v1
kind: Pod
metadata: {name: two-containers-of-one-name}
spec:
  containers:
  - {name: web, image: web}
  - {name: web, image: proxy} # wrong
---
apiVersion: v1
kind: Pod
metadata: {name: long-port-name}
spec:
  containers:
  - name: web
    image: web
    ports:
    - containerPort: 9090
      name: http-prometheus-metrics # wrong
---
apiVersion: v1
kind: Pod
metadata: {name: probe-without-handler}
spec:
  containers:
  - name: web
    image: web
    livenessProbe: {periodSeconds: 5} # wrong
---
apiVersion: v1
kind: Pod
metadata: {name: decimal-mode}
spec:
  containers: [{name: web, image: web}]
  volumes:
  - {name: octal, secret: {secretName: a, defaultMode: 0644}}
  - {name: decimal, secret: {secretName: a, defaultMode: 644}} # wrong
---
apiVersion: v1
kind: Pod
metadata: {name: exists-with-a-value}
spec:
  containers: [{name: web, image: web}]
  tolerations:
  - {key: gpu, operator: Exists, value: "true"} # wrong
---
apiVersion: batch/v1
kind: Job
metadata: {name: job-that-always-restarts}
spec:
  template:
    spec: # wrong
      containers: [{name: work, image: work}]
---
apiVersion: batch/v1
kind: CronJob
metadata: {name: schedule-with-seconds}
spec:
  schedule: 0 0 * * * * # wrong
  jobTemplate:
    spec: {template: {spec: {restartPolicy: Never, containers: [{name: work, image: work}]}}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: relative-path}
spec:
  rules:
  - http:
      paths:
      - path: api # wrong
        pathType: Prefix
        backend: {service: {name: web, port: {number: 80}}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: both-limits}
spec: {minAvailable: 1, maxUnavailable: 1} # wrong
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: maximum-below-minimum}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: web}
  minReplicas: 3
  maxReplicas: 2 # wrong
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: account-without-namespace}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: view}
subjects:
- {kind: ServiceAccount, name: web} # wrong
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: claim-without-mode}
spec: # wrong
  resources: {requests: {storage: 1Gi}}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: colon-without-quotes}
data:
  a: b
  c: note: d # wrong
