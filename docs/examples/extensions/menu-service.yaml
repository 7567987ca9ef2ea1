# The Service of menu.py. That server is no pod, so it needs an EndpointSlice too. Put your
# machine's address in place of 198.51.100.2.
apiVersion: v1
kind: Service
metadata: {name: menu}
spec: {ports: [{name: https, port: 443}]}
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: menu, labels: {kubernetes.io/service-name: menu}}
addressType: IPv4
ports: [{name: https, port: 9445}]
endpoints: [{addresses: [198.51.100.2]}]
