{{- /*
Values of one entry of `gateways` with their defaults, as JSON. Arguments: the root, and the key of the entry.
`name` is that of its resources. `hasLocalListener` is false if it uses the engine's listener of the local cluster.
`hasHttp` is whether it serves metrics and health checks.
*/}}
{{- define "clusterlink.gateway" -}}
{{- $root := index . 0 }}
{{- $key := index . 1 }}
{{- $gateway := deepCopy $root.Values.gatewayDefaults }}
{{- include "clusterlink.override" (list $gateway (get $root.Values.gateways $key)) }}
{{- $_ := set $gateway "name" (printf "%s-gateway-%s" (include "clusterlink.fullname" $root) $key) }}
{{- $_ := set $gateway "route" (default $key $gateway.route) }}
{{- $local := $gateway.localCluster }}
{{- $_ := set $gateway "hasLocalListener" (not (empty (or $local.bootstrapServers (dig "local_cluster" "bootstrap_servers" "" $gateway.settings)))) }}
{{- if not (or $gateway.hasLocalListener $local.tls.enabled $local.tls.caSecret) }}
{{- $protocol := (include "clusterlink.settings" $root | fromJson).local_cluster.security_protocol }}
{{- $_ := set $local "tls" (dict "enabled" (hasSuffix "SSL" $protocol) "caSecret" $root.Values.localCluster.tls.caSecret) }}
{{- end }}
{{- $_ := set $gateway "hasHttp" (ne $gateway.http "disabled") }}
{{- if not (or $gateway.image.tag $gateway.image.digest) }}
{{- $_ := set $gateway "image" $root.Values.image }}
{{- end }}
{{- toJson $gateway }}
{{- end }}

{{- /* Settings of a gateway: those that follow from its values, and over them `settings`. Arguments: its values, `listen` and `http.listen`. */}}
{{- define "clusterlink.gatewaySettings" -}}
{{- $gateway := index . 0 }}
{{- $place := "/etc/clusterlink" }}
{{- $all := dict "route" $gateway.route "listen" (index . 1) }}
{{- if $gateway.hasHttp }}
{{- $_ := set $all "http" (dict "listen" (index . 2)) }}
{{- end }}
{{- if $gateway.tls.secret }}
{{- $_ := set $all "tls" (dict "certificate_file" (printf "%s/tls/tls.crt" $place) "key_file" (printf "%s/tls/tls.key" $place)) }}
{{- end }}
{{- range $side, $values := dict "remote" $gateway.remoteCluster "local" $gateway.localCluster }}
{{- $cluster := dict }}
{{- with $values.bootstrapServers }}
{{- $_ := set $cluster "bootstrap_servers" (kindIs "string" . | ternary (list .) .) }}
{{- end }}
{{- if $values.tls.caSecret }}
{{- $_ := set $cluster "tls" (dict "ca_file" (printf "%s/%s-ca" $place $side)) }}
{{- else if $values.tls.enabled }}
{{- $_ := set $cluster "tls" dict }}
{{- end }}
{{- $_ := set $all (printf "%s_cluster" $side) $cluster }}
{{- end }}
{{- include "clusterlink.override" (list $all $gateway.settings) }}
{{- toJson $all }}
{{- end }}
