{{- $name := include "clusterlink.fullname" . }}
{{- $peers := include "clusterlink.peersSecret" . }}
{{- $api := include "clusterlink.apiSecret" . }}
{{- $local := .Values.localCluster }}
{{- $secrets := dict "config" (printf "%s-settings" $name) "peers" $peers "api" $api "api-clients" .Values.api.clientCaSecret "state" .Values.stateKey.secret "local-ca" $local.tls.caSecret "local-user" $local.authentication.secret }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels:
    {{- include "clusterlink.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicaCount }}
  serviceName: {{ $name }}-peers
  # Pods do not wait for each other. So a pod that cannot start does not prevent the next change.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      {{- include "clusterlink.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "clusterlink.selector" . | nindent 8 }}
        {{- range $key, $value := merge dict .Values.podLabels .Values.commonLabels }}
        {{ $key }}: {{ $value | quote }}
        {{- end }}
      annotations:
        # Pods restart when their settings change. Certificates, passwords and keys of brokers are read again without that.
        checksum/settings: {{ include "clusterlink.settings" . | sha256sum }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      serviceAccountName: {{ default $name .Values.serviceAccount.name }}
      automountServiceAccountToken: false
      # Otherwise a Service with the name clusterlink would add variables that the engine reads as settings.
      enableServiceLinks: false
      # The engine stops within 29 seconds, also with several workers.
      terminationGracePeriodSeconds: 30
      {{- include "clusterlink.podAccess" . | nindent 6 }}
      containers:
        - name: engine
          {{- include "clusterlink.container" (list . .Values.image) | nindent 10 }}
          args: ["serve", "--config", "/etc/clusterlink/config/clusterlink.toml"]
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            {{- if $peers }}
            - name: CLUSTERLINK_PEERS__ADVERTISED
              value: $(POD_NAME).{{ include "clusterlink.domain" . }}
            {{- end }}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - name: api
              containerPort: 7171
            - name: http
              containerPort: 7172
            - name: peers
              containerPort: 7173
          # The process lives. It ends by itself if it cannot continue.
          livenessProbe:
            httpGet:
              path: /healthz
              port: http
              scheme: {{ empty $api | ternary "HTTP" "HTTPS" }}
            initialDelaySeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # It copies partitions. An update continues with the next pod only then.
          readinessProbe:
            httpGet:
              path: /readyz
              port: http
              scheme: {{ empty $api | ternary "HTTP" "HTTPS" }}
            periodSeconds: 5
            timeoutSeconds: 6
          {{- with .Values.resources }}
          resources:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          volumeMounts:
            - name: tmp
              mountPath: /tmp
            {{- range $volume, $secret := $secrets }}
            {{- if $secret }}
            - name: {{ $volume }}
              mountPath: /etc/clusterlink/{{ $volume }}
              readOnly: true
            {{- end }}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        # Sockets of the workers.
        - name: tmp
          emptyDir:
            sizeLimit: 64Mi
        {{- range $volume, $secret := $secrets }}
        {{- if $secret }}
        - name: {{ $volume }}
          secret:
            secretName: {{ $secret }}
        {{- end }}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- include "clusterlink.placement" (list .Values (include "clusterlink.selector" .)) | nindent 6 }}
