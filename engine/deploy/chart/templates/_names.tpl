{{- define "clusterlink.name" -}}
{{- default .Chart.Name .Values.nameOverride | trunc 40 | trimSuffix "-" }}
{{- end }}

{{- /* Name of all resources. Names of pods are labels too, which have 63 characters, and some names have a suffix. */}}
{{- define "clusterlink.fullname" -}}
{{- if .Values.fullnameOverride }}
{{- .Values.fullnameOverride | trunc 40 | trimSuffix "-" }}
{{- else }}
{{- $name := include "clusterlink.name" . }}
{{- ternary .Release.Name (printf "%s-%s" .Release.Name $name) (contains $name .Release.Name) | trunc 40 | trimSuffix "-" }}
{{- end }}
{{- end }}

{{- define "clusterlink.selector" -}}
app.kubernetes.io/name: {{ include "clusterlink.name" . }}
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "clusterlink.labels" -}}
{{ include "clusterlink.selector" . }}
{{ include "clusterlink.releaseLabels" . }}
{{- end }}

{{- define "clusterlink.releaseLabels" -}}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
{{- with .Values.commonLabels }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{- /* Domain of the pods. A pod is reached at POD.DOMAIN, also before it is ready. */}}
{{- define "clusterlink.domain" -}}
{{ include "clusterlink.fullname" . }}-peers.{{ .Release.Namespace }}.svc
{{- end }}

{{- define "clusterlink.apiHost" -}}
{{ include "clusterlink.fullname" . }}.{{ .Release.Namespace }}.svc
{{- end }}

{{- /* Pods of all gateways. They have another name than the engine, because its selectors cannot be changed to leave them out. */}}
{{- define "clusterlink.gatewaysSelector" -}}
app.kubernetes.io/name: {{ include "clusterlink.name" . }}-gateway
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- /* Secret with the certificate of each server, or nothing. */}}
{{- define "clusterlink.peersSecret" -}}
{{- if .Values.peers.certManager.enabled }}{{ include "clusterlink.fullname" . }}-peers{{ else }}{{ .Values.peers.secret }}{{ end }}
{{- end }}

{{- define "clusterlink.apiSecret" -}}
{{- if .Values.api.certManager.issuer }}{{ include "clusterlink.fullname" . }}-api{{ else }}{{ .Values.api.secret }}{{ end }}
{{- end }}
