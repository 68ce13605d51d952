{{- $name := include "clusterlink.fullname" . }}
# Names of the pods, at which they reach each other. Prometheus finds them here, too.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-peers
  labels:
    {{- include "clusterlink.labels" . | nindent 4 }}
    app.kubernetes.io/component: peers
spec:
  clusterIP: None
  # A pod is ready only after it has reached the others.
  publishNotReadyAddresses: true
  selector:
    {{- include "clusterlink.selector" . | nindent 4 }}
  ports:
    - name: peers
      port: 7173
      targetPort: peers
    - name: http
      port: 7172
      targetPort: http
{{- if include "clusterlink.apiSecret" . }}
---
# The API and the console. Every pod responds for all of them.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels:
    {{- include "clusterlink.labels" . | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  selector:
    {{- include "clusterlink.selector" . | nindent 4 }}
  ports:
    - name: api
      port: 7171
      targetPort: api
    - name: http
      port: 7172
      targetPort: http
{{- end }}
{{- if .Values.api.connectors }}
---
# A load balancer publishes all ports of its Service, so connectors have their own.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-connectors
  labels:
    {{- include "clusterlink.labels" . | nindent 4 }}
    app.kubernetes.io/component: connectors
  {{- with .Values.connectorService.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.connectorService.type | default "ClusterIP" }}
  selector:
    {{- include "clusterlink.selector" . | nindent 4 }}
  ports:
    - name: connectors
      port: 7174
{{- end }}
