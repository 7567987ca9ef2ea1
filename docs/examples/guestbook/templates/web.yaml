{{- $name := printf "%s-web" .Release.Name }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
data:
  index.cgi: {{ .Files.Get "files/index.cgi" | quote }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
spec:
  selector: {app: {{ $name }}}
  ports: [{name: http, port: 80, targetPort: http}]
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
spec:
  selector:
    matchLabels: {app: {{ $name }}}
  template:
    metadata:
      labels: {app: {{ $name }}}
    spec:
      securityContext: {runAsNonRoot: true}
      containers:
        - name: web
          image: {{ .Values.image }}
          # As process 1, httpd would ignore SIGTERM.
          command: [sh, -c, "trap exit TERM; httpd -f -p 8080 -h /www & wait $!"]
          # Proxies learn of a pod's deletion a moment after it begins.
          lifecycle:
            preStop: {sleep: {seconds: 2}}
          env:
            - {name: PGHOST, value: {{ .Release.Name }}-database}
            - {name: PGCONNECT_TIMEOUT, value: "2"}
            - name: PGPASSWORD
              valueFrom:
                secretKeyRef: {name: {{ .Release.Name }}-database, key: password}
          ports: [{name: http, containerPort: 8080}]
          readinessProbe:
            tcpSocket: {port: http}
            periodSeconds: 2
          livenessProbe:
            httpGet: {port: http, path: /cgi-bin/index.cgi/healthz}
            periodSeconds: 2
            timeoutSeconds: 2
          resources:
            requests: {cpu: 100m, memory: 16Mi}
          volumeMounts: [{name: program, mountPath: /www/cgi-bin}]
      volumes:
        - name: program
          configMap: {name: {{ $name }}, defaultMode: 0555}
