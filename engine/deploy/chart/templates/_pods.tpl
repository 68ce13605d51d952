{{- /*
What the pods of the engine and of gateways have in common.
*/}}
{{- define "clusterlink.podAccess" -}}
securityContext:
  runAsNonRoot: true
  seccompProfile:
    type: RuntimeDefault
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ . }}
  {{- end }}
{{- end }}
{{- end }}

{{- /* Image and security context. Arguments: the root, and the values with `tag` and `digest`. */}}
{{- define "clusterlink.container" -}}
{{- $root := index . 0 }}
{{- $version := index . 1 }}
{{- with $root.Values.image -}}
image: {{ empty $version.digest | ternary (printf "%s:%s" .repository (default $root.Chart.AppVersion $version.tag)) (printf "%s@%s" .repository $version.digest) | quote }}
imagePullPolicy: {{ .pullPolicy }}
{{- end }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
{{- end }}

{{- /* Nodes on which pods run. Arguments: their values, and their selector. */}}
{{- define "clusterlink.placement" -}}
{{- $pods := index . 0 }}
{{- $selector := index . 1 -}}
topologySpreadConstraints:
  {{- if $pods.topologySpreadConstraints }}
  {{- toYaml $pods.topologySpreadConstraints | nindent 2 }}
  {{- else }}
  {{- range list "topology.kubernetes.io/zone" "kubernetes.io/hostname" }}
  - topologyKey: {{ . }}
    maxSkew: 1
    whenUnsatisfiable: ScheduleAnyway
    labelSelector:
      matchLabels:
        {{- $selector | nindent 8 }}
  {{- end }}
  {{- end }}
{{- with $pods.affinity }}
affinity:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with $pods.nodeSelector }}
nodeSelector:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with $pods.tolerations }}
tolerations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with $pods.priorityClassName }}
priorityClassName: {{ . }}
{{- end }}
{{- end }}

{{- /* Specification of a PodDisruptionBudget. Arguments: the root, its values, and the selector. */}}
{{- define "clusterlink.budget" -}}
maxUnavailable: {{ (index . 1).maxUnavailable }}
{{- if semverCompare ">=1.27-0" (index . 0).Capabilities.KubeVersion.Version }}
# A pod that is not ready does no work. Otherwise no node could be drained while the Kafka cluster is down.
unhealthyPodEvictionPolicy: AlwaysAllow
{{- end }}
selector:
  matchLabels:
    {{- index . 2 | nindent 4 }}
{{- end }}
