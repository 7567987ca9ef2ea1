apiVersion: v1
kind: ConfigMap
metadata: {name: in-set}
data: {a: "1"}
