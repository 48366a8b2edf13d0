{{- if .Values.metrics.podMonitor.enabled -}}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ .Release.Name }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- merge (include "concord.labels" . | fromYaml) .Values.metrics.podMonitor.labels | toYaml | nindent 4 }}
spec:
  selector:
    matchLabels:
      {{- include "concord.nodeLabels" . | nindent 6 }}
  podMetricsEndpoints:
    - port: metrics
      relabelings:
        - { action: replace, targetLabel: job, replacement: concord-kms }
        - { action: replace, targetLabel: region, replacement: {{ .Values.region | quote }} }
        - { action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name] }
{{- end }}
