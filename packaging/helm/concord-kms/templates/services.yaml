# Gives each pod a DNS name. Other nodes and operators must also reach a node that is not ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-nodes
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "concord.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "concord.nodeLabels" . | nindent 4 }}
  ports:
    - { name: admin, port: 7102, targetPort: admin }
    - { name: raft, port: 7103, targetPort: raft }
    - { name: probes, port: 7107, targetPort: probes }
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "concord.labels" . | nindent 4 }}
  annotations: {{ toJson .Values.clientService.annotations }}
spec:
  type: {{ .Values.clientService.type }}
  {{- if ne .Values.clientService.type "ClusterIP" }}
  # Keeps the source address, which policies, the audit trail and the NetworkPolicy use.
  externalTrafficPolicy: Local
  {{- end }}
  selector:
    {{- include "concord.nodeLabels" . | nindent 4 }}
  ports:
    - { name: client, port: 7101, targetPort: client }
    - { name: https, port: 7106, targetPort: https }
    {{- if hasKey .Values.config "kmip" }}
    - { name: kmip, port: 5696, targetPort: kmip }
    {{- end }}
    {{- if .Values.clientService.probes }}
    - { name: probes, port: 7107, targetPort: probes }
    {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-replication
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "concord.labels" . | nindent 4 }}
  annotations: {{ toJson .Values.replicationService.annotations }}
spec:
  type: {{ .Values.replicationService.type }}
  {{- if ne .Values.replicationService.type "ClusterIP" }}
  # Keeps the source address, which the NetworkPolicy uses.
  externalTrafficPolicy: Local
  {{- end }}
  selector:
    {{- include "concord.nodeLabels" . | nindent 4 }}
  ports:
    - { name: replication, port: 7104, targetPort: replication }
