{{- /* An upgrade with --reuse-values can lack these values. */ -}}
{{- if (.Values.renewal).enabled -}}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ .Release.Name | trunc 44 }}-renewal
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "concord.labels" . | nindent 4 }}
    app.kubernetes.io/component: renewal
spec:
  schedule: {{ .Values.renewal.schedule | default "@daily" | quote }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      activeDeadlineSeconds: 1800
      template:
        metadata:
          labels:
            {{- include "concord.labels" . | nindent 12 }}
            app.kubernetes.io/component: renewal
        spec:
          {{- include "concord.pod" . | nindent 10 }}
          restartPolicy: Never
          containers:
            - name: renew
              command:
                - kmsctl
                - certificates
                - renew
                - /etc/concord/topology.toml
                - --authorities=/etc/concord
                - --region={{ .Values.region }}
                - --in-cluster
              {{- include "concord.jobContainer" . | nindent 14 }}
              volumeMounts:
                - { name: authorities, mountPath: /etc/concord, readOnly: true }
          volumes:
            - name: authorities
              secret: { secretName: {{ .Release.Name }}-renewal, defaultMode: 256 }
{{- end }}
