{{- with .Values.networkPolicy }}
{{- if .enabled -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $.Release.Name }}
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- include "concord.labels" $ | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "concord.nodeLabels" $ | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    # The other nodes and the Jobs.
    - from:
        - podSelector:
            matchLabels:
              {{- include "concord.labels" $ | nindent 14 }}
      ports: [{ port: 7102 }, { port: 7103 }, { port: 7107 }]
    {{- /* A rule with an empty `from` would admit everybody. */}}
    {{- with .clientsFrom }}
    - from: {{ toJson . }}
      ports: [{ port: 7101 }, { port: 7106 }{{ if $.Values.clientService.probes }}, { port: 7107 }{{ end }}{{ if hasKey $.Values.config "kmip" }}, { port: 5696 }{{ end }}]
    {{- end }}
    {{- with .operatorsFrom }}
    - from: {{ toJson . }}
      ports: [{ port: 7102 }]
    {{- end }}
    {{- with .regionsFrom }}
    - from: {{ toJson . }}
      ports: [{ port: 7104 }]
    {{- end }}
    {{- if and $.Values.metrics.enabled .metricsFrom }}
    - from: {{ toJson .metricsFrom }}
      ports: [{ port: 7105 }]
    {{- end }}
{{- end }}
{{- end }}
