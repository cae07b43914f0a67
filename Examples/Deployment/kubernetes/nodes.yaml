# A cache of its own: five nodes that programs in any language use by the Redis protocol, at peercache:6379.
apiVersion: v1
kind: Service
metadata:
  name: peercache-nodes
spec:
  clusterIP: None # the name has the address of each pod: so they find each other
  publishNotReadyAddresses: true # they must do so before they are ready
  selector:
    app: peercache-node
  ports:
    - name: peers
      port: 7600
---
apiVersion: v1
kind: Service
metadata:
  name: peercache
spec:
  selector:
    app: peercache-node
  ports:
    - name: redis
      port: 6379
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: peercache-node
spec:
  serviceName: peercache-nodes
  replicas: 5 # fewer: one at a time, and wait until all are ready, as each value has two copies
  podManagementPolicy: Parallel # the first node alone would wait for others; updates still go one by one
  selector:
    matchLabels:
      app: peercache-node
  template:
    metadata:
      labels:
        app: peercache-node
        peercache: peer # for the network policy
    spec:
      terminationGracePeriodSeconds: 30 # 2 s for clients to go elsewhere, and it hands over for up to 20 s
      automountServiceAccountToken: false
      enableServiceLinks: false # a service's PEERCACHE_PORT=tcp://… would be taken for an option
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532 # may read the secret
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway # five nodes also run on three machines
          labelSelector:
            matchLabels:
              app: peercache-node
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app: peercache-node
      containers:
        - name: node
          image: peercache-node
          env:
            - name: PEERCACHE_BIND
              value: "[::]:7600"
            - name: PEERCACHE_DNS
              value: peercache-nodes:7600
            - name: PEERCACHE_REDIS
              value: "[::]:6379"
            - name: PEERCACHE_REDIS_PASSWORD_FILE
              value: /run/secrets/peercache/redis-password
            - name: PEERCACHE_ADMIN
              value: "[::]:7601"
            - name: PEERCACHE_MEMORY
              value: 1024MB
            - name: PEERCACHE_SECRET_FILE
              value: /run/secrets/peercache/secret
            - name: PEERCACHE_ADMIN_TOKEN_FILE
              value: /run/secrets/peercache/admin-token
            - name: PEERCACHE_NAME # stays the same when a pod gets another address
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: PEERCACHE_ZONE # copies go to other zones; pods have the label from Kubernetes 1.35 on, before it is empty
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['topology.kubernetes.io/zone']
          ports:
            - name: peers
              containerPort: 7600
            - name: admin
              containerPort: 7601
            - name: redis
              containerPort: 6379
          resources:
            requests:
              cpu: 500m
              memory: 1600Mi
            limits: # no processor limit: peers that are throttled get suspected of being dead
              memory: 1600Mi # 1.5 × memory + 64 MiB
          lifecycle:
            preStop: # until no new client is sent here; then SIGTERM closes the port for them
              exec:
                command: [sleep, "2"]
          startupProbe: # the next node is replaced when this one has fetched its share
            httpGet:
              path: /readyz
              port: admin
            periodSeconds: 2
            failureThreshold: 60 # docs/reference/deployment.md, "The startup probe", has the value for more memory
          livenessProbe: # patient, as a restart loses what the node holds
            httpGet:
              path: /healthz
              port: admin
            periodSeconds: 10
            failureThreshold: 6
          readinessProbe: # takes a hung node out of the service; not /readyz, which all nodes fail for a while after one has died
            httpGet:
              path: /healthz
              port: admin
            periodSeconds: 5
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: secret
              mountPath: /run/secrets/peercache
              readOnly: true
      volumes:
        - name: secret
          secret:
            secretName: peercache
            defaultMode: 0440
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: peercache-node
spec:
  maxUnavailable: 1 # each value has two copies
  selector:
    matchLabels:
      app: peercache-node
