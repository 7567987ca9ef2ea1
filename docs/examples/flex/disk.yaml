# A volume of the example flex driver, and its claim. See docs/guides/parts/storage.md.
apiVersion: v1
kind: PersistentVolume
metadata: {name: disk}
spec:
  storageClassName: loop
  accessModes: [ReadWriteOnce]
  capacity: {storage: 64Mi}
  flexVolume: {driver: example.com/loop, options: {mebibytes: "64"}}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: disk}
spec: {storageClassName: loop, accessModes: [ReadWriteOnce], resources: {requests: {storage: 64Mi}}}
