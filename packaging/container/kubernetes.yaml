# Three members on three nodes, in any namespace. Clients use synod:2379. Set `image` to where you
# have pushed it. doc/operations/install.md says more.
apiVersion: v1
kind: Service
metadata:
  name: synod-members
  labels: {app.kubernetes.io/name: synod}
spec:
  clusterIP: None
  # No member is ready before it has found the others.
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: synod}
  ports:
    - {name: peer, port: 2380, targetPort: peer}
    - {name: metrics, port: 2381, targetPort: metrics}
---
apiVersion: v1
kind: Service
metadata:
  name: synod
  labels: {app.kubernetes.io/name: synod}
spec:
  selector: {app.kubernetes.io/name: synod}
  ports:
    - {name: client, port: 2379, targetPort: client}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: synod
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: synod}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: synod
spec:
  serviceName: synod-members
  # Changing this does not change the members of the cluster: see doc/operations/members.md.
  replicas: 3
  # They start together. Updates still go one at a time, each when the last is ready.
  podManagementPolicy: Parallel
  minReadySeconds: 5
  selector:
    matchLabels: {app.kubernetes.io/name: synod}
  template:
    metadata:
      labels: {app.kubernetes.io/name: synod}
      annotations: {prometheus.io/scrape: "true", prometheus.io/port: "2381"}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app.kubernetes.io/name: synod}
      securityContext:
        runAsNonRoot: true
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: synod
          image: localhost/synod:0.9.0
          env:
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: DOMAIN, value: "synod-members.$(NAMESPACE).svc"}
          args:
            - serve
            - --name=$(POD)
            - --data-dir=/var/lib/synod/data
            - --listen-client-urls=http://0.0.0.0:2379
            - --listen-peer-urls=http://0.0.0.0:2380
            - --listen-metrics-urls=http://0.0.0.0:2381
            - --advertise-client-urls=http://$(POD).$(DOMAIN):2379
            - --initial-advertise-peer-urls=http://$(POD).$(DOMAIN):2380
            - --initial-cluster=synod-0=http://synod-0.$(DOMAIN):2380,synod-1=http://synod-1.$(DOMAIN):2380,synod-2=http://synod-2.$(DOMAIN):2380
            - --auto-compaction-retention=1h
          ports:
            - {name: client, containerPort: 2379}
            - {name: peer, containerPort: 2380}
            - {name: metrics, containerPort: 2381}
          # Alive is whoever has read its disk: a restart does not bring a quorum back.
          startupProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 2
            failureThreshold: 300
          livenessProbe:
            httpGet: {path: /livez, port: metrics}
            timeoutSeconds: 5
            failureThreshold: 6
          # Ready is whoever has a vote, and has caught up with a quorum. The check that is left out fails at
          # all members when one has diverged; that one fails the other checks too.
          readinessProbe:
            httpGet: {path: "/readyz?exclude=data_corruption", port: metrics}
            periodSeconds: 2
            timeoutSeconds: 2
          # The store's quota is a quarter of the limit.
          resources:
            requests: {cpu: 250m, memory: 1Gi}
            limits: {memory: 1Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/synod}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 4Gi}
