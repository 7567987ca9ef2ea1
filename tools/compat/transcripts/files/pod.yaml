apiVersion: v1
kind: Pod
metadata: {name: lone, labels: {app: lone}}
spec:
  terminationGracePeriodSeconds: 1
  containers: [{name: c, image: rutter.dev/hello, resources: {requests: {cpu: 1m}}, ports: [{containerPort: 8080}]}]
