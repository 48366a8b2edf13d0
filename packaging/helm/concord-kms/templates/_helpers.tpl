{{/* The labels of all objects. They omit the chart's version, so that a new chart alone restarts no pod. */}}
{{- define "concord.labels" -}}
app.kubernetes.io/name: concord-kms
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* Selects the nodes, and not the pods of the Jobs. */}}
{{- define "concord.nodeLabels" -}}
{{ include "concord.labels" . }}
app.kubernetes.io/component: node
{{- end }}

{{/* The DNS domain of the pods. `kmsctl setup` writes the same names into the certificates. */}}
{{- define "concord.podDomain" -}}
{{ .Release.Name }}-nodes.{{ include "concord.serviceDomain" . }}
{{- end }}

{{- define "concord.serviceDomain" -}}
{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* The settings that every pod has. */}}
{{- define "concord.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  {{- /* An upgrade with --reuse-values can lack the value. */}}
  {{- $user := .Values.userId | default 65532 }}
  {{- if ne (toString $user) "assigned" }}
  runAsUser: {{ int64 $user }}
  runAsGroup: {{ int64 $user }}
  fsGroup: {{ int64 $user }}
  {{- end }}
  # Otherwise every start would open the node's files to the group.
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ . | quote }}
  {{- end }}
{{- end }}
{{- with .Values.nodeSelector }}
nodeSelector: {{ toJson . }}
{{- end }}
{{- with .Values.tolerations }}
tolerations: {{ toJson . }}
{{- end }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ . | quote }}
{{- end }}
{{- end }}

{{- define "concord.image" -}}
image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
{{- end }}

{{/* The settings of a Job's container. */}}
{{- define "concord.jobContainer" -}}
{{ include "concord.image" . }}
{{- /* Only user 65532 can enter the image's own working directory. */}}
workingDir: /
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  readOnlyRootFilesystem: true
  allowPrivilegeEscalation: false
  capabilities:
    drop: [ALL]
resources:
  requests: { cpu: 50m, memory: 128Mi }
  limits: { memory: 128Mi }
{{- end }}

{{/* The settings of the containers in a node's pod. */}}
{{- define "concord.nodeContainer" -}}
{{- $locksMemory := eq .Values.memory "locked" -}}
{{ include "concord.image" . }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  readOnlyRootFilesystem: true
  # kmsd gains IPC_LOCK from a file capability, which counts as an escalation.
  allowPrivilegeEscalation: {{ $locksMemory }}
  capabilities:
    drop: [ALL]
    {{- if $locksMemory }}
    add: [IPC_LOCK]
    {{- end }}
resources: {{ toJson .Values.resources }}
volumeMounts:
  - { name: config, mountPath: /etc/concord, readOnly: true }
  - { name: data, mountPath: /var/lib/concord }
  {{- if .Values.backupVolume.claimName }}
  - { name: backups, mountPath: {{ .Values.backupVolume.mountPath | quote }} }
  {{- end }}
  {{- range .Values.extraVolumeMounts }}
  - {{ toJson . }}
  {{- end }}
{{- end }}

{{/* Rejects what the schema cannot: values that contradict each other or the release. */}}
{{- define "concord.validate" -}}
{{- $values := .Values }}
{{- $release := printf "%s/%s" .Release.Namespace .Release.Name }}
{{- if not (and $values.cluster $values.region) }}
  {{- fail "cluster and region are required: pass the values.yaml that `kmsctl setup --kubernetes` wrote" }}
{{- end }}
{{- if not (regexMatch "^[a-z]([-a-z0-9]{0,38}[a-z0-9])?$" .Release.Name) }}
  {{- fail "the release name must be 1 to 40 characters of a-z, 0-9 and hyphen, and start with a letter" }}
{{- end }}
{{- if and $values.certificatesIssuedFor (ne $values.certificatesIssuedFor $release) }}
  {{- fail (printf "the certificates were issued for %s (NAMESPACE/RELEASE), but this release is %s. Use that namespace and name" $values.certificatesIssuedFor $release) }}
{{- end }}
{{- if and $values.holdNodes $values.bootstrap.enabled }}
  {{- fail "holdNodes and bootstrap.enabled exclude each other: a region that is being restored must not be bootstrapped" }}
{{- end }}
{{- if and $values.metrics.podMonitor.enabled (not $values.metrics.enabled) }}
  {{- fail "metrics.podMonitor.enabled needs metrics.enabled" }}
{{- end }}
{{- $folders := dict "config.backup.folder" (dig "backup" "folder" "" $values.config) "config.audit.archive" (dig "audit" "archive" "" $values.config) }}
{{- $usesVolume := false }}
{{- range $setting, $folder := $folders }}
  {{- if and $folder (not (hasPrefix "s3://" $folder)) }}
    {{- $usesVolume = true }}
    {{- $mount := clean $values.backupVolume.mountPath }}
    {{- if not (and $values.backupVolume.claimName (hasPrefix (print $mount "/") (print (clean $folder) "/"))) }}
      {{- fail (printf "%s is %s, which is on no shared volume. Set backupVolume.claimName, and a backupVolume.mountPath that contains the folder" $setting $folder) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- if and $values.backupVolume.claimName (not $usesVolume) (not $values.holdNodes) }}
  {{- fail "nothing would be written to backupVolume.claimName: set config.backup.folder or config.audit.archive" }}
{{- end }}
{{- end }}

{{/*
A new pod has a new address, which cluster DNS commonly returns 30 seconds late. A drain evicts the next pod as soon as
this one is ready, and ignores minReadySeconds. So the pod waits up to two minutes until the other nodes reach it.
*/}}
{{- define "concord.readinessPath" -}}
/readyz?wait_for_peers=120
{{- end }}
