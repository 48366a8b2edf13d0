{{- include "concord.validate" . -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-config
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "concord.labels" . | nindent 4 }}
data:
  {{- if .Values.holdNodes }}
  hold: No node starts while this file exists.
  {{- end }}
  {{- range $ordinal, $id := .Values.nodeIds }}
  {{ $.Release.Name }}-{{ $ordinal }}.toml: |
    {{- include "concord.nodeConfig" (list $ $id) | nindent 4 }}
  {{- end }}
