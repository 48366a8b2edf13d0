{{- /*
The pod template depends on no node id, certificate or configuration, except for its ports. Replacing one node
therefore restarts no other.
*/ -}}
{{- define "concord.nodePod" -}}
metadata:
  labels:
    {{- merge (include "concord.nodeLabels" . | fromYaml) .Values.podLabels | toYaml | nindent 4 }}
  annotations:
    {{- merge (dict "kubectl.kubernetes.io/default-container" "kmsd") .Values.podAnnotations | toYaml | nindent 4 }}
spec:
  {{- include "concord.pod" . | nindent 2 }}
  # Enough for the preStop hook and the largest limits.drain_ms_max.
  terminationGracePeriodSeconds: 90
  {{- $selector := dict "matchLabels" (include "concord.nodeLabels" . | fromYaml) | toJson }}
  {{- if .Values.separateMachines }}
  affinity:
    podAntiAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
        - topologyKey: kubernetes.io/hostname
          labelSelector: {{ $selector }}
  {{- end }}
  topologySpreadConstraints:
    {{- range list "topology.kubernetes.io/zone" "kubernetes.io/hostname" }}
    - topologyKey: {{ . }}
      maxSkew: 1
      whenUnsatisfiable: ScheduleAnyway
      labelSelector: {{ $selector }}
    {{- end }}
  initContainers:
    - name: hold
      command:
        - bash
        - -c
        - |
          trap exit TERM
          [[ ! -e /etc/concord/hold ]] || echo "The node does not start while holdNodes is true."
          while [[ -e /etc/concord/hold ]]; do sleep 1; done
      {{- include "concord.nodeContainer" . | nindent 6 }}
  containers:
    - name: kmsd
      command: [kmsd, run, --config, "/etc/concord/$(POD_NAME).toml"]
      env:
        - name: POD_NAME
          valueFrom:
            fieldRef:
              fieldPath: metadata.name
      {{- include "concord.nodeContainer" . | nindent 6 }}
      ports:
        - { name: client, containerPort: 7101 }
        - { name: admin, containerPort: 7102 }
        - { name: raft, containerPort: 7103 }
        - { name: replication, containerPort: 7104 }
        {{- if .Values.metrics.enabled }}
        - { name: metrics, containerPort: 7105 }
        {{- end }}
        - { name: https, containerPort: 7106 }
        - { name: probes, containerPort: 7107 }
        {{- if hasKey .Values.config "kmip" }}
        - { name: kmip, containerPort: 5696 }
        {{- end }}
      # A slow machine gets half an hour to start the process. The liveness probe begins afterwards.
      startupProbe:
        httpGet: { path: /livez, port: probes }
        periodSeconds: 2
        timeoutSeconds: 2
        failureThreshold: 900
      # A restart can leave a node sealed, so only a minute without a response causes one.
      livenessProbe:
        httpGet: { path: /livez, port: probes }
        periodSeconds: 10
        timeoutSeconds: 5
        failureThreshold: 6
      readinessProbe:
        httpGet: { path: {{ include "concord.readinessPath" . | quote }}, port: probes }
        periodSeconds: 2
        timeoutSeconds: 2
        failureThreshold: 3
      # The Services need a moment to stop sending new connections.
      lifecycle:
        preStop:
          exec:
            command: [sleep, "5"]
  volumes:
    - name: config
      projected:
        # With the fsGroup, the files belong to root and have mode 0440.
        defaultMode: 256
        sources:
          - configMap: { name: {{ .Release.Name }}-config }
          - secret: { name: {{ .Release.Name }}-certificates }
          - secret: { name: {{ .Release.Name }}-root-key, optional: true }
          {{- range .Values.extraSecrets }}
          - secret: { name: {{ . | quote }} }
          {{- end }}
    {{- with .Values.backupVolume.claimName }}
    - name: backups
      persistentVolumeClaim: { claimName: {{ . | quote }} }
    {{- end }}
    {{- range .Values.extraVolumes }}
    - {{ toJson . }}
    {{- end }}
{{- end }}

{{- $pod := include "concord.nodePod" . }}
{{- $ids := toJson .Values.nodeIds }}
{{- with (lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name) }}
  {{- $installed := .metadata.annotations }}
  {{- $installedIds := get $installed "concord-kms/node-ids" }}
  {{- if and (ne $installedIds $ids) (not $.Values.holdNodes) }}
    {{- if $.Values.upgradeCheck.requireReadyNodes }}
      {{- fail (printf "nodeIds would change from %s to %s. Check that values.yaml is current. To replace, add or remove a node, see docs/operations/kubernetes.md" $installedIds $ids) }}
    {{- else if ne (get $installed "concord-kms/pod-template") (sha256sum $pod) }}
      {{- fail "this upgrade would change nodeIds and also restart every pod, which can lose the quorum. Use the chart and the other values of the installed release" }}
    {{- end }}
  {{- end }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "concord.nodeLabels" . | nindent 4 }}
  annotations:
    concord-kms/node-ids: {{ $ids | quote }}
    concord-kms/pod-template: {{ sha256sum $pod | quote }}
spec:
  serviceName: {{ .Release.Name }}-nodes
  replicas: {{ len .Values.nodeIds }}
  # No pod is ready before a majority of them runs.
  podManagementPolicy: Parallel
  minReadySeconds: {{ int .Values.minReadySeconds }}
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  selector:
    matchLabels:
      {{- include "concord.nodeLabels" . | nindent 6 }}
  template:
    {{- $pod | nindent 4 }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ . | quote }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size | quote }}
