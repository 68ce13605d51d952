{{- $name := include "clusterlink.fullname" . }}
{{- $labels := include "clusterlink.labels" . }}
{{- $api := include "clusterlink.apiSecret" . }}
{{- with .Values.monitoring.serviceMonitor }}
{{- if .enabled }}
{{- /* The alerts tell engines apart by their job. */}}
{{- $job := dict "targetLabel" "job" "replacement" (printf "%s/%s" $.Release.Namespace $name) }}
{{- $instance := dict "targetLabel" "instance" "sourceLabels" (list "__meta_kubernetes_pod_name") }}
{{- $endpoint := dict "port" "http" "interval" .interval }}
{{- if $api }}
{{- $server := $.Values.api.certManager.dnsNames | first | default (printf "%s.%s.svc" $name $.Release.Namespace) }}
{{- $ca := dict "secret" (dict "name" $api "key" "ca.crt") }}
{{- $endpoint = merge $endpoint (dict "scheme" "https" "tlsConfig" (dict "serverName" $server "ca" $ca)) }}
{{- end }}
{{- range $key, $value := .endpoint }}
{{- $_ := set $endpoint $key $value }}
{{- end }}
{{- $_ := set $endpoint "relabelings" (concat (list $job $instance) (default list .endpoint.relabelings)) }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  labels:
    {{- $labels | nindent 4 }}
    {{- with .labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels:
      {{- include "clusterlink.selector" $ | nindent 6 }}
      app.kubernetes.io/component: peers
  endpoints:
    {{- toYaml (list $endpoint) | nindent 4 }}
{{- if $.Values.gateways }}
{{- $gateways := printf "%s-gateways" $name }}
{{- $selector := include "clusterlink.gatewaysSelector" $ }}
{{- $own := printf "%s\napp.kubernetes.io/component: metrics" $selector }}
---
# Prometheus finds the gateways of all routes here. The Services of the clients may be public, so they lack this port.
apiVersion: v1
kind: Service
metadata:
  name: {{ $gateways }}
  labels:
    {{- $own | nindent 4 }}
    {{- include "clusterlink.releaseLabels" $ | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- $selector | nindent 4 }}
  ports:
    - name: http
      port: 7172
      targetPort: http
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $gateways }}
  labels:
    {{- $labels | nindent 4 }}
    {{- with .labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels:
      {{- $own | nindent 6 }}
  endpoints:
    {{- $job := dict "targetLabel" "job" "replacement" (printf "%s/%s" $.Release.Namespace $gateways) }}
    {{- toYaml (list (dict "port" "http" "interval" .interval "relabelings" (list $job $instance))) | nindent 4 }}
{{- end }}
{{- end }}
{{- end }}
{{- with .Values.monitoring.prometheusRule }}
{{- if .enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  labels:
    {{- $labels | nindent 4 }}
    {{- with .labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  {{- $.Files.Get "files/alerts.yaml" | nindent 2 }}
{{- end }}
{{- end }}
{{- with .Values.monitoring.grafanaDashboard }}
{{- if .enabled }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-dashboard
  labels:
    {{- $labels | nindent 4 }}
    {{- with .labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  {{- with .annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
data:
  clusterlink.json: |
    {{- $.Files.Get "files/dashboard.json" | nindent 4 }}
{{- end }}
{{- end }}
