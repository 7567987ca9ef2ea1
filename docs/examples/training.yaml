# A pod with two devices. See docs/guides/parts/container-runtime.md.
apiVersion: v1
kind: Pod
metadata: {generateName: training-}
spec:
  containers:
  - name: main
    image: busybox:1.35
    command: [sh, -c, "ls -l /dev/gpu; sleep 3600"]
    resources: {limits: {example.com/gpu: 2}}
