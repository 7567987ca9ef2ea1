apiVersion: example.com/v1
kind: Widget
metadata: {name: w1}
spec: {size: 4}
