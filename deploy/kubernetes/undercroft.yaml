# Four nodes with a drive each; they need the Secret "undercroft" (docs/start/kubernetes.md). Rendered from the chart:
# helm template undercroft deploy/helm/undercroft --set existingSecret=undercroft
---
# Source: undercroft/templates/poddisruptionbudget.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: undercroft
  labels:
    app.kubernetes.io/name: undercroft
    app.kubernetes.io/instance: "undercroft"
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: undercroft
      app.kubernetes.io/instance: "undercroft"

---
# Source: undercroft/templates/services.yaml
# For clients. It leaves out the admin port, which serves health and metrics without credentials.
apiVersion: v1
kind: Service
metadata:
  name: undercroft
  labels:
    app.kubernetes.io/name: undercroft
    app.kubernetes.io/instance: "undercroft"
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: undercroft
    app.kubernetes.io/instance: "undercroft"
  ports:
    - {name: s3, port: 9000, targetPort: s3}
    - {name: tables, port: 8000, targetPort: tables}
    - {name: console, port: 9002, targetPort: console}
---
# Source: undercroft/templates/services.yaml
# Gives each pod its name.
apiVersion: v1
kind: Service
metadata:
  name: undercroft-nodes
  labels:
    app.kubernetes.io/name: undercroft
    app.kubernetes.io/instance: "undercroft"
    app.kubernetes.io/component: nodes
spec:
  clusterIP: None
  # Pods must find each other before any of them can be ready.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: undercroft
    app.kubernetes.io/instance: "undercroft"
  ports:
    - {name: nodes, port: 7400, targetPort: nodes}
    - {name: admin, port: 9001, targetPort: admin}

---
# Source: undercroft/templates/statefulset.yaml
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: undercroft
  labels:
    app.kubernetes.io/name: undercroft
    app.kubernetes.io/instance: "undercroft"
spec:
  replicas: 4
  serviceName: undercroft-nodes
  # A pod is ready only with a majority of the metadata, so no pod may wait for the readiness of another.
  podManagementPolicy: Parallel
  updateStrategy:
    type: RollingUpdate
    rollingUpdate:
      partition: 0
  selector:
    matchLabels:
      app.kubernetes.io/name: undercroft
      app.kubernetes.io/instance: "undercroft"
  template:
    metadata:
      labels:
        app.kubernetes.io/instance: undercroft
        app.kubernetes.io/name: undercroft
    spec:
      # The variables of a Service named undercroft would look like settings.
      enableServiceLinks: false
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 45
      securityContext:
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - labelSelector:
                matchLabels:
                  app.kubernetes.io/instance: undercroft
                  app.kubernetes.io/name: undercroft
              topologyKey: kubernetes.io/hostname
      containers:
        - name: undercroft
          image: "undercroft:0.5.0"
          imagePullPolicy: IfNotPresent
          args: [serve]
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: UNDERCROFT_DATA
              value: /data
            - name: UNDERCROFT_NODE_URL
              value: grpc://$(POD_NAME).undercroft-nodes.$(POD_NAMESPACE).svc.cluster.local:7400
            - name: UNDERCROFT_JOIN
              value: grpc://undercroft-0.undercroft-nodes.$(POD_NAMESPACE).svc.cluster.local:7400,grpc://undercroft-1.undercroft-nodes.$(POD_NAMESPACE).svc.cluster.local:7400,grpc://undercroft-2.undercroft-nodes.$(POD_NAMESPACE).svc.cluster.local:7400,grpc://undercroft-3.undercroft-nodes.$(POD_NAMESPACE).svc.cluster.local:7400
            - name: UNDERCROFT_JOIN_ONLY
              valueFrom:
                configMapKeyRef:
                  key: join-only
                  name: undercroft-maintenance
                  optional: true
            - name: UNDERCROFT_ADMIN_LISTEN
              value: 0.0.0.0:9001
            - name: UNDERCROFT_NODE_LISTEN
              value: 0.0.0.0:7400
            - name: UNDERCROFT_S3_LISTEN
              value: 0.0.0.0:9000
            - name: UNDERCROFT_TABLES_LISTEN
              value: 0.0.0.0:8000
            - name: UNDERCROFT_CONSOLE_LISTEN
              value: 0.0.0.0:9002
            - name: UNDERCROFT_ACCESS_KEY_ID
              valueFrom:
                secretKeyRef:
                  key: access-key-id
                  name: undercroft
                  optional: false
            - name: UNDERCROFT_ADMIN_TOKEN
              valueFrom:
                secretKeyRef:
                  key: admin-token
                  name: undercroft
                  optional: true
            - name: UNDERCROFT_JOIN_SECRET
              valueFrom:
                secretKeyRef:
                  key: join-secret
                  name: undercroft
                  optional: true
            - name: UNDERCROFT_SECRET_ACCESS_KEY
              valueFrom:
                secretKeyRef:
                  key: secret-access-key
                  name: undercroft
                  optional: false
          ports:
            - {name: s3, containerPort: 9000}
            - {name: tables, containerPort: 8000}
            - {name: admin, containerPort: 9001}
            - {name: console, containerPort: 9002}
            - {name: nodes, containerPort: 7400}
          # /livez answers while the pod waits for the others, so the wait causes no restart.
          startupProbe:
            httpGet:
              path: /livez
              port: admin
              scheme: HTTP
            timeoutSeconds: 5
            periodSeconds: 2
            failureThreshold: 60
          livenessProbe:
            httpGet:
              path: /livez
              port: admin
              scheme: HTTP
            timeoutSeconds: 5
            periodSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet:
              path: /readyz
              port: admin
              scheme: HTTP
            timeoutSeconds: 5
            # Time for repair before the next pod stops. Evictions ignore minReadySeconds, and so do parallel updates in older Kubernetes.
            initialDelaySeconds: 30
            periodSeconds: 5
            failureThreshold: 3
          # The Service stops routing to the pod before the server stops accepting.
          lifecycle:
            preStop:
              sleep: {seconds: 5}
          resources:
            limits:
              memory: 1Gi
            requests:
              cpu: 500m
              memory: 1Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: tmp, mountPath: /tmp}
      volumes:
        # On disk, because a restore decrypts its backup there.
        - name: tmp
          emptyDir: {}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 100Gi
