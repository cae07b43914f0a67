# The application of application.yaml as a StatefulSet, for pods that need stable names or their own volumes. Here it is the shop of
# Examples/Sources, whose database is a file in each pod, so it is only for trying out.
# A StatefulSet stops each pod before it starts the replacement. Run at least two pods, and never delete all of them at once.
apiVersion: v1
kind: Service
metadata:
  name: stateful-shop-peers
spec:
  clusterIP: None # The name resolves to all pods, so that the peers can discover each other.
  publishNotReadyAddresses: true # Peers must discover each other before they are ready.
  selector:
    app: stateful-shop
    peercache: peer # A listed pod without a peer would keep a new cluster from starting.
  ports:
    - name: peers
      port: 7600
---
apiVersion: v1
kind: Service
metadata:
  name: stateful-shop
spec:
  selector:
    app: stateful-shop
  ports:
    - name: http
      port: 80
      targetPort: http
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: stateful-shop
spec:
  serviceName: stateful-shop-peers
  replicas: 3
  podManagementPolicy: Parallel # strict caches keep a lone first pod unready; updates still go one by one
  selector:
    matchLabels:
      app: stateful-shop
  template:
    metadata:
      labels:
        app: stateful-shop
        peercache: peer # for the headless service and the network policy
    spec:
      terminationGracePeriodSeconds: 45 # Covers the 5 s preStop hook, 10 s for open requests and 30 s for the stop.
      automountServiceAccountToken: false
      enableServiceLinks: false # a service's SHOP_PORT=tcp://… would be taken for an option
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints: # these replace the scheduler's defaults, so machines must be listed too
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app: stateful-shop
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app: stateful-shop
      containers:
        - name: shop
          image: shop
          env:
            - name: SHOP_HOST
              value: "::"
            - name: PEERCACHE_DNS
              value: stateful-shop-peers:7600
            - name: PEERCACHE_MEMORY
              value: 256MB
            - name: SHOP_DATABASE
              value: /data/shop.sqlite
            - name: PEERCACHE_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: PEERCACHE_ZONE # spreads replicas across zones; empty before Kubernetes 1.35
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['topology.kubernetes.io/zone']
            - name: PEERCACHE_SECRET
              valueFrom:
                secretKeyRef:
                  name: peercache
                  key: secret
          ports:
            - name: http
              containerPort: 8080
            - name: peers
              containerPort: 7600
          resources:
            requests:
              cpu: 500m
              memory: 576Mi
            limits: # There is no CPU limit, because other peers avoid a heavily throttled peer.
              memory: 576Mi # 1.5 × memory + 64 MiB, and 128 for the shop itself
          startupProbe: # the next pod is replaced when this one has fetched its share
            httpGet:
              path: /readyz
              port: http
            periodSeconds: 2
            failureThreshold: 60 # docs/reference/deployment.md, "The startup probe", has the value for more memory
          readinessProbe: # Checks only the shop, because all peers are unready for a while after one crashes.
            httpGet:
              path: /healthz
              port: http
            periodSeconds: 5
          lifecycle:
            preStop: # Waits until the load balancers have removed the pod.
              sleep:
                seconds: 5
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: data
              mountPath: /data
      volumes: # for data that must outlive a pod, use volumeClaimTemplates; the cache needs no volume
        - name: data
          emptyDir: {}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: stateful-shop
spec:
  maxUnavailable: 1 # a value may have only two copies
  selector:
    matchLabels:
      app: stateful-shop
