{{- $name := include "clusterlink.fullname" . }}
{{- $labels := include "clusterlink.labels" . }}
{{- if not .Values.serviceAccount.name }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  labels:
    {{- $labels | nindent 4 }}
  {{- with .Values.serviceAccount.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
automountServiceAccountToken: false
{{- end }}
{{- if .Values.networkPolicy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}
  labels:
    {{- $labels | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "clusterlink.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    # Each worker of a pod takes the next port.
    - from:
        - podSelector:
            matchLabels:
              {{- include "clusterlink.selector" . | nindent 14 }}
      ports:
        - port: 7173
          endPort: 7236
    - ports:
        - port: api
        - port: http
      {{- with .Values.networkPolicy.from }}
      from:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    {{- if .Values.api.connectors }}
    # Connectors come from other sites, and show a token.
    - ports:
        - port: 7174
    {{- end }}
    {{- if .Values.gateways }}
    - from:
        - podSelector:
            matchLabels:
              {{- include "clusterlink.gatewaysSelector" . | nindent 14 }}
      ports:
        - port: api
    {{- end }}
{{- end }}
{{- with .Values.podDisruptionBudget }}
{{- if .enabled }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels:
    {{- $labels | nindent 4 }}
spec:
  {{- include "clusterlink.budget" (list $ . (include "clusterlink.selector" $)) | nindent 2 }}
{{- end }}
{{- end }}
