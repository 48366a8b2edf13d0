{{/* The kmsd.toml of one node. Takes a list of the root context and the node's id. */}}
{{- define "concord.nodeConfig" -}}
{{- $root := index . 0 }}
{{- $id := int64 (index . 1) }}
{{- $values := $root.Values }}
{{- $address := $values.listenAddress }}
{{- $domain := include "concord.serviceDomain" $root }}
{{- $own := dict "cluster" $values.cluster "region" $values.region "node_id" $id "mode" "production" "memory" $values.memory }}
{{- /* A node restricts its data folder to mode 0700, which it cannot do to the volume's root. */}}
{{- $_ := set $own "data_dir" "/var/lib/concord/data" }}
{{- $ports := dict "client" 7101 "admin" 7102 "raft" 7103 "replication" 7104 }}
{{- if hasKey $values.config "kmip" }}
  {{- $_ := set $ports "kmip" 5696 }}
{{- end }}
{{- range $name, $port := $ports }}
  {{- $file := printf "node-%d-%s" $id $name }}
  {{- $_ := set $own $name (dict "listen" (printf "%s:%d" $address $port) "certificate" (print $file ".pem") "key" (print $file "-key.pem") "ca" (print $name "-ca.pem")) }}
{{- end }}
{{- $_ := set $own.replication "advertise" ($values.replicationService.advertise | default (printf "https://%s-replication.%s:7104" $root.Release.Name $domain)) }}
{{- $_ := set $own "http" (dict "listen" (print $address ":7106") "certificate" $own.client.certificate "key" $own.client.key) }}
{{- $_ := set $own "probes" (dict "listen" (print $address ":7107")) }}
{{- $_ := set $own "metrics" (dict "listen" "127.0.0.1:7105") }}
{{- if $values.metrics.enabled }}
  {{- $_ := set $own "metrics" (dict "listen" (print $address ":7105") "beyond_loopback" true) }}
{{- end }}
{{- $config := mergeOverwrite (deepCopy $values.config) $own }}
{{- if not $config.seal }}
  {{- $_ := set $config "seal" (dict "provider" "file" "path" "root.key") }}
{{- end }}
{{- if $values.console.enabled }}
  {{- $_ := set $config "console" (merge ($config.console | default dict) (dict "url" (printf "https://%s.%s:7106" $root.Release.Name $domain))) }}
{{- else }}
  {{- $_ := unset $config "console" }}
{{- end }}
{{- include "concord.toml" $config | trim }}
{{- end }}

{{/* Formats a map as TOML. Helm's toToml would write each integer from a values file as a float. */}}
{{- define "concord.toml" -}}
{{- range $key, $value := . }}
{{- if not (kindIs "map" $value) }}
{{ $key }} = {{ include "concord.tomlValue" $value }}
{{- end }}
{{- end }}
{{- range $section, $table := . }}
{{- if kindIs "map" $table }}

[{{ $section }}]
{{- range $key, $value := $table }}
{{ include "concord.tomlPair" (list $key $value) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{- define "concord.tomlPair" -}}
{{- $key := index . 0 }}
{{- regexMatch "^[-\\w]+$" $key | ternary $key (toJson $key) }} = {{ include "concord.tomlValue" (index . 1) }}
{{- end }}

{{/* JSON's strings, integers and booleans are also TOML's. */}}
{{- define "concord.tomlValue" -}}
{{- $parts := list }}
{{- if kindIs "map" . }}
  {{- range $key, $value := . }}
    {{- $parts = append $parts (include "concord.tomlPair" (list $key $value)) }}
  {{- end }}
  {{- printf "{ %s }" (join ", " $parts) }}
{{- else if kindIs "slice" . }}
  {{- range . }}
    {{- $parts = append $parts (include "concord.tomlValue" .) }}
  {{- end }}
  {{- printf "[%s]" (join ", " $parts) }}
{{- else }}
  {{- toJson . }}
{{- end }}
{{- end }}
