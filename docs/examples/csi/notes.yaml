# A static volume of the example CSI driver, and its claim. See docs/guides/parts/storage.md.
apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata: {name: csi.example.com}
spec: {attachRequired: false}
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: notes}
spec:
  storageClassName: example
  accessModes: [ReadWriteOnce]
  capacity: {storage: 1Mi}
  csi: {driver: csi.example.com, volumeHandle: notes}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: notes}
spec: {storageClassName: example, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
