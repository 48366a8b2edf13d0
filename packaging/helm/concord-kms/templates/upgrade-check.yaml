{{- /*
Runs before an upgrade changes anything. It validates the new configuration with the new image, because running
nodes would notice a mistake only at their next restart. It also requires every node to be ready, because with
podManagementPolicy Parallel, Kubernetes stops a healthy pod even while another one is down.
*/ -}}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ .Release.Name }}-upgrade-check
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "concord.labels" . | nindent 4 }}
    app.kubernetes.io/component: upgrade-check
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  activeDeadlineSeconds: 240
  template:
    metadata:
      labels:
        {{- include "concord.labels" . | nindent 8 }}
        app.kubernetes.io/component: upgrade-check
    spec:
      {{- include "concord.pod" . | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: check
          env:
            - name: NODE_CONFIG
              value: {{ include "concord.nodeConfig" (list . (first .Values.nodeIds)) | toJson }}
          command:
            - bash
            - -c
            - |
              printenv NODE_CONFIG | kmsd check-config --config /dev/stdin || exit
              probe='exec 3<>"/dev/tcp/${0/://}" && printf "GET {{ include "concord.readinessPath" . }} HTTP/1.0\r\n\r\n" >&3 && grep -q "^HTTP/1.. 200" <&3'
              status=0
              for node; do
                # A NetworkPolicy can take a moment to admit a new pod.
                for _ in 1 2 3 4 5; do
                  timeout 3 bash -c "$probe" "$node" 2>/dev/null && continue 2
                  sleep 1
                done
                echo "$node is not ready, so restarting another node could lose the quorum."
                status=1
              done
              ((status == 0)) || echo "Repair it first, or pass --set upgradeCheck.requireReadyNodes=false."
              exit $status
            - upgrade-check
            {{- if .Values.upgradeCheck.requireReadyNodes }}
            {{- range $ordinal, $_ := .Values.nodeIds }}
            - {{ $.Release.Name }}-{{ $ordinal }}.{{ include "concord.podDomain" $ }}:7107
            {{- end }}
            {{- end }}
          {{- include "concord.jobContainer" . | nindent 10 }}
