{{- /*
Values that do not fit together. The schema checks each value alone. All problems are reported at once.
*/}}
{{- define "clusterlink.check" -}}
{{- $found := list }}
{{- $login := .Values.localCluster.authentication }}
{{- $api := include "clusterlink.apiSecret" . }}
{{- if not (or .Values.localCluster.bootstrapServers (dig "local_cluster" "bootstrap_servers" "" .Values.settings)) }}
{{- $found = append $found "localCluster.bootstrapServers is empty. Set it to the address of a broker of the cluster that gets the mirror topics, for example dr-kafka-bootstrap:9092." }}
{{- end }}
{{- if and $login.type (not $login.secret) }}
{{- $found = append $found (printf "localCluster.authentication.secret is empty. Set it to the Secret with the credentials for %s. With Strimzi it has the name of the KafkaUser." $login.type) }}
{{- end }}
{{- if and $login.secret (not $login.type) }}
{{- $found = append $found (printf "localCluster.authentication.type is empty, so the Secret %s is not used. Set it to tls, scram-sha-512, scram-sha-256 or plain." $login.secret) }}
{{- end }}
{{- if and $login.username (has $login.type (list "" "tls")) }}
{{- $found = append $found "localCluster.authentication.username is set, but only SCRAM and PLAIN use it. Set localCluster.authentication.type to scram-sha-512, scram-sha-256 or plain, or remove the name." }}
{{- end }}
{{- if and .Values.serviceAccount.name .Values.serviceAccount.annotations }}
{{- $found = append $found (printf "serviceAccount.annotations is set, but the chart does not change the existing ServiceAccount %s. Annotate it yourself, or remove serviceAccount.name." .Values.serviceAccount.name) }}
{{- end }}
{{- range list "http.listen" "peers.listen" "peers.advertised" }}
{{- $place := splitList "." . }}
{{- if dig (first $place) (last $place) "" $.Values.settings }}
{{- $found = append $found (printf "settings.%s is set, but the chart needs its own value, which its probes and Services use. Remove it. listenAddress chooses between IPv4 and IPv6." .) }}
{{- end }}
{{- end }}
{{- if and (gt (int .Values.replicaCount) 1) (not (include "clusterlink.peersSecret" .)) }}
{{- $found = append $found (printf "replicaCount is %d, but pods share the work only over TLS. Set peers.certManager.enabled to true, or peers.secret to a Secret with certificates." (int .Values.replicaCount)) }}
{{- end }}
{{- if and .Values.peers.certManager.enabled .Values.peers.secret }}
{{- $found = append $found "peers.certManager.enabled and peers.secret are both set. Remove one of them." }}
{{- end }}
{{- if and .Values.api.certManager.issuer .Values.api.secret }}
{{- $found = append $found "api.certManager.issuer and api.secret are both set. Remove one of them." }}
{{- end }}
{{- if and $api (not .Values.api.tokens) (not (dig "api" "tokens" "" .Values.settings)) (not (dig "api" "certificates" "" .Values.settings)) }}
{{- $found = append $found "api.tokens is empty, so no client could use the API. Add the entry that `clusterlink token new NAME --role admin` prints." }}
{{- end }}
{{- if not $api }}
{{- range $name, $value := dict "api.tokens" .Values.api.tokens "api.clientCaSecret" .Values.api.clientCaSecret "api.certManager.dnsNames" .Values.api.certManager.dnsNames "service.annotations" .Values.service.annotations }}
{{- if $value }}
{{- $found = append $found (printf "%s is set, but the API has no certificate, so it is open only inside of the pod. Set api.certManager.issuer or api.secret." $name) }}
{{- end }}
{{- end }}
{{- if ne .Values.service.type "ClusterIP" }}
{{- $found = append $found (printf "service.type is %s, but the API has no certificate, so there is no Service. Set api.certManager.issuer or api.secret." .Values.service.type) }}
{{- end }}
{{- end }}
{{- range $key, $_ := .Values.gateways }}
{{- $found = concat $found (include "clusterlink.gatewayProblems" (list $ $key) | fromJsonArray) }}
{{- end }}
{{- if and .Values.gateways (not $api) }}
{{- $found = append $found "gateways is set, but the API has no certificate, so gateways cannot reach the engine. Set api.certManager.issuer or api.secret." }}
{{- end }}
{{- if $found }}
{{- fail (printf "\n\n%s\n" (join "\n" $found)) }}
{{- end }}
{{- end }}

{{- /* Problems of one entry of `gateways`, as a JSON list. Arguments: the root, and the key of the entry. */}}
{{- define "clusterlink.gatewayProblems" -}}
{{- $root := index . 0 }}
{{- $key := index . 1 }}
{{- $at := printf "gateways.%s" $key }}
{{- $gateway := include "clusterlink.gateway" . | fromJson }}
{{- $api := dig "api" dict (include "clusterlink.settings" $root | fromJson) }}
{{- $found := list }}
{{- if not (regexMatch "^[a-z0-9]([a-z0-9-]*[a-z0-9])?$" $key) }}
{{- $found = append $found (printf "%s: the key is part of names in Kubernetes, so it can have only lowercase letters, digits and inner hyphens. Choose such a key, and set `route: %s` in the entry." $at $key) }}
{{- end }}
{{- /* Kubernetes adds 11 characters to the name of a StatefulSet for a label, which can have 63. */}}
{{- if gt (len $gateway.name) 52 }}
{{- $found = append $found (printf "%s: the name %s has %d characters, but a StatefulSet can have 52. Shorten fullnameOverride, or choose a shorter key and set `route` in the entry." $at $gateway.name (len $gateway.name)) }}
{{- end }}
{{- with $gateway.engine }}
{{- $callers := dict "tokens" list "certificates" list }}
{{- range $kind := list "tokens" "certificates" }}
{{- range default list (get $api $kind) }}
{{- $_ := set $callers $kind (append (get $callers $kind) .role) }}
{{- end }}
{{- end }}
{{- if and .tokenSecret (not (has "gateway" $callers.tokens)) }}
{{- $found = append $found (printf "%s.engine.tokenSecret is set, but api.tokens has no entry with the role gateway. Add the entry that `clusterlink token new gateways --role gateway` prints." $at) }}
{{- end }}
{{- if not (or .tokenSecret (and .certificateSecret (has "gateway" $callers.certificates))) }}
{{- $found = append $found (printf "%s.engine.tokenSecret is empty. Set it to a Secret whose key `token` is from `clusterlink token new gateways --role gateway`." $at) }}
{{- end }}
{{- if and $root.Values.api.clientCaSecret (not .certificateSecret) }}
{{- $found = append $found (printf "%s.engine.certificateSecret is empty, but api.clientCaSecret requires a client certificate. Set it to a Secret with tls.crt and tls.key." $at) }}
{{- end }}
{{- if and .publicCa .caSecret }}
{{- $found = append $found (printf "%s.engine.publicCa and %s.engine.caSecret are both set. Remove one of them." $at $at) }}
{{- end }}
{{- $host := include "clusterlink.apiHost" $root }}
{{- $names := $root.Values.api.certManager.dnsNames }}
{{- if and $names (not .address) (not (has $host $names)) }}
{{- $found = append $found (printf "%s: api.certManager.dnsNames lacks %s, at which gateways reach the engine. Add it, or set %s.engine.address to one of the names." $at $host $at) }}
{{- end }}
{{- end }}
{{- if and (eq $root.Values.localCluster.authentication.type "tls") (not $gateway.hasLocalListener) }}
{{- $found = append $found (printf "%s.localCluster.bootstrapServers is empty, but the engine's listener takes client certificates, which do not pass a gateway. Set it to a listener with SASL, or without a login." $at) }}
{{- end }}
{{- range list "route" "listen" "name" "http" }}
{{- if hasKey $gateway.settings . }}
{{- $found = append $found (printf "%s.settings.%s is set, but the chart needs its own value. Remove it. An entry has `route`, `service.port` and `http`, and each gateway has the name of its pod." $at .) }}
{{- end }}
{{- end }}
{{- with $gateway.service }}
{{- if gt (add .port .brokerPorts) 65535 }}
{{- $found = append $found (printf "%s.service.port is %d, so its %d ports for brokers would end after 65535. Choose a lower port." $at (int .port) (int .brokerPorts)) }}
{{- end }}
{{- if and .externalTrafficPolicy (eq .type "ClusterIP") }}
{{- $found = append $found (printf "%s.service.externalTrafficPolicy is set, but the type is ClusterIP. Set the type to LoadBalancer or NodePort, or remove the policy." $at) }}
{{- end }}
{{- if and .loadBalancerSourceRanges (ne .type "LoadBalancer") }}
{{- $found = append $found (printf "%s.service.loadBalancerSourceRanges is set, but the type is %s. Set the type to LoadBalancer, or use %s.networkPolicy.from." $at .type $at) }}
{{- end }}
{{- end }}
{{- toJson $found }}
{{- end }}
