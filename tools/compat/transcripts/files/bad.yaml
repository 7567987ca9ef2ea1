apiVersion: v1
kind: ConfigMap
metadata: {name: bad}
dta: {a: b}
