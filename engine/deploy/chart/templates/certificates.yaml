{{- $name := include "clusterlink.fullname" . }}
{{- $labels := include "clusterlink.labels" . }}
{{- if .Values.peers.certManager.enabled }}
# Every client with a certificate of the CA for peers can read the secrets of links. So this release has a CA
# of its own, which signs only the certificate of the pods.
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: {{ $name }}-peers-root
  labels:
    {{- $labels | nindent 4 }}
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}-peers-ca
  labels:
    {{- $labels | nindent 4 }}
spec:
  secretName: {{ $name }}-peers-ca
  commonName: {{ $name }}-peers-ca
  isCA: true
  duration: 87600h
  privateKey:
    algorithm: ECDSA
    size: 256
    # With a new key, pods with an old certificate could not reach those with a new one.
    rotationPolicy: Never
  issuerRef:
    name: {{ $name }}-peers-root
    kind: Issuer
    group: cert-manager.io
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: {{ $name }}-peers
  labels:
    {{- $labels | nindent 4 }}
spec:
  ca:
    secretName: {{ $name }}-peers-ca
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}-peers
  labels:
    {{- $labels | nindent 4 }}
spec:
  secretName: {{ $name }}-peers
  dnsNames:
    - "*.{{ include "clusterlink.domain" . }}"
  usages: [digital signature, server auth, client auth]
  privateKey:
    algorithm: ECDSA
    size: 256
    encoding: PKCS8
    rotationPolicy: Always
  issuerRef:
    name: {{ $name }}-peers
    kind: Issuer
    group: cert-manager.io
{{- end }}
{{- with .Values.api.certManager }}
{{- if .issuer }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}-api
  labels:
    {{- $labels | nindent 4 }}
spec:
  secretName: {{ $name }}-api
  dnsNames:
    {{- if .dnsNames }}
    {{- toYaml .dnsNames | nindent 4 }}
    {{- else }}
    - {{ $name }}.{{ $.Release.Namespace }}.svc
    - {{ $name }}.{{ $.Release.Namespace }}
    - {{ $name }}
    {{- if $.Values.api.connectors }}
    - {{ $name }}-connectors.{{ $.Release.Namespace }}.svc
    {{- end }}
    - localhost
    {{- end }}
  usages: [digital signature, server auth]
  privateKey:
    algorithm: ECDSA
    size: 256
    encoding: PKCS8
    rotationPolicy: Always
  issuerRef:
    name: {{ .issuer }}
    kind: {{ .kind }}
    group: cert-manager.io
{{- end }}
{{- end }}
