{{- /*
The settings of the engine: those that follow from the values, and over them `settings`.
*/}}
{{- define "clusterlink.settings" -}}
{{- $place := "/etc/clusterlink" }}
{{- $local := dict }}
{{- with .Values.localCluster }}
{{- $login := .authentication }}
{{- if .bootstrapServers }}
{{- $_ := set $local "bootstrap_servers" (kindIs "string" .bootstrapServers | ternary (list .bootstrapServers) .bootstrapServers) }}
{{- end }}
{{- $own := dig "local_cluster" dict $.Values.settings }}
{{- $hasTls := or .tls.enabled (not (empty .tls.caSecret)) (eq $login.type "tls") (hasKey $own "tls") }}
{{- $hasPassword := not (has $login.type (list "" "tls")) }}
{{- $hasSasl := or $hasPassword (hasKey $own "sasl") }}
{{- $_ := set $local "security_protocol" (printf "%s%s" ($hasSasl | ternary "SASL_" "") ($hasTls | ternary "SSL" "PLAINTEXT")) }}
{{- $tls := dict }}
{{- if .tls.caSecret }}
{{- $_ := set $tls "ca_file" (printf "%s/local-ca" $place) }}
{{- end }}
{{- if eq $login.type "tls" }}
{{- $_ := set $tls "certificate_file" (printf "%s/local-user/%s" $place $login.keys.certificate) }}
{{- $_ := set $tls "key_file" (printf "%s/local-user/%s" $place $login.keys.privateKey) }}
{{- end }}
{{- if $tls }}
{{- $_ := set $local "tls" $tls }}
{{- end }}
{{- if $hasPassword }}
{{- $_ := set $local "sasl" (dict "mechanism" (upper $login.type) "username" (default $login.secret $login.username) "password_file" (printf "%s/local-user/%s" $place $login.keys.password)) }}
{{- end }}
{{- end }}
{{- $http := dict "listen" (printf "%s:7172" .Values.listenAddress) "open_metrics" true }}
{{- $all := dict "local_cluster" $local "http" $http }}
{{- if include "clusterlink.apiSecret" . }}
{{- $files := dict "certificate_file" (printf "%s/api/tls.crt" $place) "key_file" (printf "%s/api/tls.key" $place) }}
{{- /* Probes and browsers have no client certificate. */}}
{{- $_ := set $http "tls" (deepCopy $files) }}
{{- if .Values.api.clientCaSecret }}
{{- $_ := set $files "client_ca_file" (printf "%s/api-clients/ca.crt" $place) }}
{{- end }}
{{- $_ := set $all "api" (dict "listen" (printf "%s:7171" .Values.listenAddress) "tls" $files "tokens" .Values.api.tokens) }}
{{- if .Values.api.connectors }}
{{- $_ := set $all.api "connector_listen" (printf "%s:7174" .Values.listenAddress) }}
{{- end }}
{{- end }}
{{- if include "clusterlink.peersSecret" . }}
{{- $files := dict "certificate_file" (printf "%s/peers/tls.crt" $place) "key_file" (printf "%s/peers/tls.key" $place) "ca_file" (printf "%s/peers/ca.crt" $place) }}
{{- $_ := set $all "peers" (dict "listen" (printf "%s:7173" .Values.listenAddress) "tls" $files) }}
{{- end }}
{{- if .Values.stateKey.secret }}
{{- $_ := set $all "state" (dict "key_file" (printf "%s/state/%s" $place .Values.stateKey.key)) }}
{{- end }}
{{- include "clusterlink.override" (list $all .Values.settings) }}
{{- toJson $all }}
{{- end }}

{{- /* Put the values of the second dictionary into the first one. `mergeOverwrite` would leave out false and 0. */}}
{{- define "clusterlink.override" -}}
{{- $into := index . 0 }}
{{- range $key, $value := index . 1 }}
{{- if and (kindIs "map" $value) (kindIs "map" (get $into $key)) }}
{{- include "clusterlink.override" (list (get $into $key) $value) }}
{{- else }}
{{- $_ := set $into $key $value }}
{{- end }}
{{- end }}
{{- end }}

{{- /* Settings as TOML: plain values first, then a table for each section. */}}
{{- define "clusterlink.toml" -}}
{{- range $key, $value := . }}
{{- if not (kindIs "map" $value) }}
{{ $key }} = {{ include "clusterlink.tomlValue" $value }}
{{- end }}
{{- end }}
{{- range $section, $values := . }}
{{- if kindIs "map" $values }}

[{{ $section }}]
{{- range $key, $value := $values }}
{{ $key }} = {{ include "clusterlink.tomlValue" $value }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{- define "clusterlink.tomlValue" -}}
{{- if kindIs "map" . }}
{{- $parts := list }}
{{- range $key, $value := . }}
{{- $parts = append $parts (printf "%s = %s" (regexMatch "^[A-Za-z0-9_-]+$" $key | ternary $key (toJson $key)) (include "clusterlink.tomlValue" $value)) }}
{{- end }}
{{- printf "{ %s }" (join ", " $parts) }}
{{- else if kindIs "slice" . }}
{{- $parts := list }}
{{- range . }}
{{- $parts = append $parts (include "clusterlink.tomlValue" .) }}
{{- end }}
{{- printf "[%s]" (join ", " $parts) }}
{{- else if kindIs "float64" . }}
{{- /* Helm reads every number as a floating point number. */}}
{{- eq (floor .) . | ternary (int64 . | toString) (toString .) }}
{{- else }}
{{- toJson . }}
{{- end }}
{{- end }}
