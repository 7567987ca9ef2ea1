# Registers menu.py as an aggregated API server. Replace CA_BUNDLE with the certificate in base64.
# See docs/guides/extensions.md.
apiVersion: apiregistration.k8s.io/v1
kind: APIService
metadata: {name: v1.menu.example.com}
spec:
  group: menu.example.com
  version: v1
  groupPriorityMinimum: 100
  versionPriority: 100
  service: {namespace: default, name: menu}
  caBundle: CA_BUNDLE
