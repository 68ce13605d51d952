{{- /* Pods always listen from this port on. The Service has the advertised ports, which may be below 1024. */}}
{{- $port := 9192 }}
{{- $httpPort := 7172 }}
{{- range $key, $_ := .Values.gateways }}
{{- $gateway := include "clusterlink.gateway" (list $ $key) | fromJson }}
{{- $name := $gateway.name }}
{{- $engine := $gateway.engine }}
{{- $selector := printf "%s\napp.kubernetes.io/component: %s" (include "clusterlink.gatewaysSelector" $) (printf "gateway-%s" $key) }}
{{- $labels := printf "%s\n%s" $selector (include "clusterlink.releaseLabels" $) }}
{{- $settings := include "clusterlink.gatewaySettings" (list $gateway (printf "%s:%d" $.Values.listenAddress $port) (printf "%s:%d" $.Values.listenAddress $httpPort)) }}
{{- $engineCa := $engine.publicCa | ternary "" (default (include "clusterlink.apiSecret" $) $engine.caSecret) }}
{{- $secrets := dict "token" $engine.tokenSecret "engine-ca" $engineCa "engine-user" $engine.certificateSecret "tls" $gateway.tls.secret "remote-ca" $gateway.remoteCluster.tls.caSecret "local-ca" $gateway.localCluster.tls.caSecret }}
{{- /* The Secret of the API also has its private key, which a gateway must not get. */}}
{{- $onlyKey := dict "token" "token" "engine-ca" "ca.crt" }}
{{- if not $gateway.affinity }}
{{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (fromYaml $selector)) }}
{{- $_ := set $gateway "affinity" (dict "podAntiAffinity" (dict "preferredDuringSchedulingIgnoredDuringExecution" (list (dict "weight" 100 "podAffinityTerm" $term)))) }}
{{- end }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels:
    {{- $labels | nindent 4 }}
data:
  gateway.toml: |
    {{- include "clusterlink.toml" (fromJson $settings) | trim | nindent 4 }}
---
# The engine stores gateways by name, and a silent one prevents switchovers. A StatefulSet gives the successor of a
# killed pod the same name, so it replaces the old process in the route.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels:
    {{- $labels | nindent 4 }}
spec:
  replicas: {{ int $gateway.replicaCount }}
  serviceName: {{ $name }}
  podManagementPolicy: Parallel
  # Load balancers find a new pod before an update stops the next one.
  minReadySeconds: 15
  selector:
    matchLabels:
      {{- $selector | nindent 6 }}
  template:
    # Nothing here depends on the version of the chart or on settings of the engine, because a restart disconnects clients.
    metadata:
      labels:
        {{- $selector | nindent 8 }}
        {{- range $label, $value := merge dict $gateway.podLabels $.Values.commonLabels }}
        {{ $label }}: {{ $value | quote }}
        {{- end }}
      annotations:
        checksum/settings: {{ sha256sum $settings }}
        {{- with $gateway.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      serviceAccountName: {{ default $name $gateway.serviceAccountName }}
      automountServiceAccountToken: false
      enableServiceLinks: false
      # The hook, the requests in flight, 10 seconds to leave the route, and a reserve.
      terminationGracePeriodSeconds: {{ add 5 (div (add (dig "drain_ms" 10000 $gateway.settings) 999) 1000) 10 5 }}
      {{- include "clusterlink.podAccess" $ | nindent 6 }}
      containers:
        - name: gateway
          {{- include "clusterlink.container" (list $ $gateway.image) | nindent 10 }}
          args:
            - gateway
            - serve
            - --config=/etc/clusterlink/config/gateway.toml
            - --name=$(POD_NAME)
            - {{ printf "--engine=%s" (default (printf "%s:7171" (include "clusterlink.apiHost" $)) $engine.address) | quote }}
            - {{ $engine.publicCa | ternary "--tls" "--ca-file=/etc/clusterlink/engine-ca/ca.crt" }}
            {{- if $engine.tokenSecret }}
            - --token-file=/etc/clusterlink/token/token
            {{- end }}
            {{- if $engine.certificateSecret }}
            - --certificate-file=/etc/clusterlink/engine-user/tls.crt
            - --key-file=/etc/clusterlink/engine-user/tls.key
            {{- end }}
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
          ports:
            - name: bootstrap
              containerPort: {{ $port }}
          {{- if $gateway.hasHttp }}
            - name: http
              containerPort: {{ $httpPort }}
          livenessProbe:
            httpGet:
              path: /healthz
              port: http
            initialDelaySeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # A gateway is ready from its first desired state on, with or without the engine.
          readinessProbe:
            httpGet:
              path: /readyz
              port: http
            periodSeconds: 5
            timeoutSeconds: 6
          {{- else }}
          # A gateway listens from its first desired state on. Before that it may wait for a day.
          startupProbe:
            tcpSocket:
              port: bootstrap
            periodSeconds: 2
            failureThreshold: 43200
          livenessProbe:
            tcpSocket:
              port: bootstrap
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            tcpSocket:
              port: bootstrap
            timeoutSeconds: 5
          {{- end }}
          lifecycle:
            # The Service stops sending clients here before their connections are closed. The image has no shell.
            preStop:
              exec:
                command: ["python", "-c", "import time; time.sleep(5)"]
          {{- with $gateway.resources }}
          resources:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          volumeMounts:
            - name: config
              mountPath: /etc/clusterlink/config
              readOnly: true
            {{- range $volume, $secret := $secrets }}
            {{- if $secret }}
            - name: {{ $volume }}
              mountPath: /etc/clusterlink/{{ $volume }}
              readOnly: true
            {{- end }}
            {{- end }}
      volumes:
        - name: config
          configMap:
            name: {{ $name }}
        {{- range $volume, $secret := $secrets }}
        {{- if $secret }}
        - name: {{ $volume }}
          secret:
            secretName: {{ $secret }}
            {{- with get $onlyKey $volume }}
            items:
              - key: {{ . }}
                path: {{ . }}
            {{- end }}
        {{- end }}
        {{- end }}
      {{- include "clusterlink.placement" (list $gateway $selector) | nindent 6 }}
{{- with $gateway.service }}
---
# Any pod can serve any port.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels:
    {{- $labels | nindent 4 }}
  {{- with .annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .type }}
  {{- with .externalTrafficPolicy }}
  externalTrafficPolicy: {{ . }}
  {{- end }}
  {{- with .loadBalancerSourceRanges }}
  loadBalancerSourceRanges:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  selector:
    {{- $selector | nindent 4 }}
  ports:
    {{- range $offset := until (add1 .brokerPorts | int) }}
    - name: {{ eq $offset 0 | ternary "tcp-bootstrap" (printf "tcp-broker-%d" $offset) }}
      port: {{ add $gateway.service.port $offset }}
      targetPort: {{ add $port $offset }}
      {{- if eq $gateway.service.type "NodePort" }}
      nodePort: {{ add $gateway.service.port $offset }}
      {{- end }}
    {{- end }}
{{- end }}
{{- if not $gateway.serviceAccountName }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  labels:
    {{- $labels | nindent 4 }}
automountServiceAccountToken: false
{{- end }}
{{- if $gateway.networkPolicy.enabled }}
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
      {{- $selector | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports:
        - port: {{ $port }}
          endPort: {{ add $port $gateway.service.brokerPorts }}
      {{- with $gateway.networkPolicy.from }}
      from:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    {{- if $gateway.hasHttp }}
    - ports:
        - port: http
      {{- with $.Values.networkPolicy.from }}
      from:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    {{- end }}
{{- end }}
{{- if $gateway.podDisruptionBudget.enabled }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels:
    {{- $labels | nindent 4 }}
spec:
  {{- include "clusterlink.budget" (list $ $gateway.podDisruptionBudget $selector) | nindent 2 }}
{{- end }}
{{- end }}
