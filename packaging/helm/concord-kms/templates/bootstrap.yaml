{{- /*
This is an ordinary Job: under --wait, a post-install hook would start only when the pods are ready, which they
are not before the bootstrap.
*/ -}}
{{- define "concord.bootstrapPod" -}}
{{ include "concord.pod" . }}
restartPolicy: Never
containers:
  - name: bootstrap
    command:
      - kmsctl
      - --config=/etc/concord/kmsctl.toml
      - region
      - bootstrap
      - --if-needed
      - --wait=60m
      {{- with .Values.bootstrap.account }}
      - --first-account={{ . }}
      {{- end }}
      {{- $backup := .Values.config.backup | default dict }}
      {{- if and .Values.bootstrap.requireBackups (or $backup.url (not (dig "create_folder" true $backup))) }}
      - --require-backups
      {{- end }}
      {{- range $ordinal, $id := .Values.nodeIds }}
      - --member={{ int64 $id }}={{ $.Release.Name }}-{{ $ordinal }}.{{ include "concord.podDomain" $ }}:7103
      {{- end }}
    {{- include "concord.jobContainer" . | nindent 4 }}
    volumeMounts:
      - { name: config, mountPath: /etc/concord, readOnly: true }
volumes:
  - name: config
    projected:
      defaultMode: 256
      sources:
        - configMap: { name: {{ .Release.Name }}-bootstrap }
        - secret: { name: {{ .Release.Name }}-bootstrap }
{{- end }}

{{- if .Values.bootstrap.enabled }}
{{- $endpoints := list }}
{{- range $ordinal, $_ := .Values.nodeIds }}
  {{- $endpoints = append $endpoints (printf "https://%s-%d.%s:7102" $.Release.Name $ordinal (include "concord.podDomain" $)) }}
{{- end }}
{{- $pod := include "concord.bootstrapPod" . }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-bootstrap
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "concord.labels" . | nindent 4 }}
data:
  kmsctl.toml: |
    [contexts.{{ .Values.region }}]
    admin_endpoints = {{ toJson $endpoints }}
    admin_server_ca = "admin-ca.pem"
    admin_certificate = "operator.pem"
    admin_key = "operator-key.pem"
    # Every context needs these, but the Job calls no client listener.
    endpoints = ["https://{{ .Release.Name }}.{{ include "concord.serviceDomain" . }}:7101"]
    server_ca = "admin-ca.pem"
    certificate = "operator.pem"
    key = "operator-key.pem"
---
apiVersion: batch/v1
kind: Job
metadata:
  # A Job's pod cannot be changed, so other values need another name.
  name: {{ .Release.Name }}-bootstrap-{{ sha256sum $pod | trunc 6 }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "concord.labels" . | nindent 4 }}
    app.kubernetes.io/component: bootstrap
spec:
  backoffLimit: 6
  template:
    metadata:
      labels:
        {{- include "concord.labels" . | nindent 8 }}
        app.kubernetes.io/component: bootstrap
    spec:
      {{- $pod | nindent 6 }}
{{- end }}
