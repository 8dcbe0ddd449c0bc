# Three nodes. docs/guides/deployment.md#containers shows how to create the Secret "quorumlite".
apiVersion: v1
kind: Service
metadata:
  name: quorumlite
spec:
  selector: { app.kubernetes.io/name: quorumlite }
  ports:
    - { name: http, port: 4001 }
---
apiVersion: v1
kind: Service
metadata:
  name: quorumlite-peers
spec:
  clusterIP: None
  # Nodes must find each other before they can become ready.
  publishNotReadyAddresses: true
  selector: { app.kubernetes.io/name: quorumlite }
  ports:
    - { name: http, port: 4001 }
    - { name: raft, port: 4002 }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: quorumlite
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app.kubernetes.io/name: quorumlite }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: quorumlite
spec:
  serviceName: quorumlite-peers
  # Must match QUORUMLITE_PEERS.
  replicas: 3
  # The first pod cannot become ready alone. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  selector:
    matchLabels: { app.kubernetes.io/name: quorumlite }
  template:
    metadata:
      labels: { app.kubernetes.io/name: quorumlite }
    spec:
      automountServiceAccountToken: false
      # Service links would add variables that start with QUORUMLITE_.
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: { app.kubernetes.io/name: quorumlite }
      containers:
        - name: quorumlite
          # Replace this with the image's name in your registry.
          image: localhost/quorumlite:latest
          imagePullPolicy: IfNotPresent
          env:
            - name: NAMESPACE
              valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
            - name: DOMAIN
              value: quorumlite-peers.$(NAMESPACE).svc.cluster.local
            - name: QUORUMLITE_NODE_ID
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: QUORUMLITE_LISTEN
              value: 0.0.0.0:4002
            - name: QUORUMLITE_ADVERTISE
              value: $(QUORUMLITE_NODE_ID).$(DOMAIN):4002
            - name: QUORUMLITE_PEERS
              value: quorumlite-0.$(DOMAIN):4002,quorumlite-1.$(DOMAIN):4002,quorumlite-2.$(DOMAIN):4002
            - name: QUORUMLITE_SECRET_FILE
              value: /etc/quorumlite/cluster-secret
            - name: QUORUMLITE_HTTP_USERS
              value: /etc/quorumlite/users.json
            - name: QUORUMLITE_HTTP_ADVERTISE
              value: http://$(QUORUMLITE_NODE_ID).$(DOMAIN):4001
          ports:
            - { name: http, containerPort: 4001 }
            - { name: raft, containerPort: 4002 }
          # No liveness probe: a failed node exits, and a restart does not restore a majority.
          readinessProbe:
            exec:
              command: [quorumlite, health, --ready]
            periodSeconds: 5
            timeoutSeconds: 10
          resources:
            requests: { cpu: 100m, memory: 256Mi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: tmp, mountPath: /tmp }
            - { name: secrets, mountPath: /etc/quorumlite, readOnly: true }
      volumes:
        - name: tmp
          emptyDir: {}
        - name: secrets
          secret: { secretName: quorumlite }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 10Gi }
