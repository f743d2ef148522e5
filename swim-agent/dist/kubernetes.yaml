# Agents on Kubernetes, which find each other by the name of a headless service. Set your image before you apply this
# file. docs/install.md explains how to create the secret, and how to operate the agents.

apiVersion: v1
kind: Service
metadata:
  name: swim
spec:
  # Makes the name of the service resolve to the addresses of all pods.
  clusterIP: None
  # A pod must find the others before it is ready.
  publishNotReadyAddresses: true
  selector:
    app: swim
  ports:
    - name: swim-udp
      port: 7946
      protocol: UDP
    - name: swim-tcp
      port: 7946
      protocol: TCP
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: swim
spec:
  serviceName: swim
  replicas: 3
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      app: swim
  template:
    metadata:
      labels:
        app: swim
    spec:
      terminationGracePeriodSeconds: 10
      securityContext:
        runAsNonRoot: true
        runAsUser: 65534
        fsGroup: 65534
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: swim
          image: registry.example.org/swim:0.4.0
          # Without a host in -bind, the agent listens on IPv4 and IPv6.
          # The label keeps a clone of this namespace out of the cluster. docs/security.md explains how to add it to
          # running pods.
          args: [agent, -config-dir=/etc/swim, "-bind=:7946", -advertise=$(POD_IP), "-metrics-addr=:9100",
                 -label=$(POD_NAMESPACE)]
          ports:
            - name: metrics
              containerPort: 9100
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop: [ALL]
          env:
            - name: POD_IP
              valueFrom:
                fieldRef:
                  fieldPath: status.podIP
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
          # A pod stops the rollout if the others cannot read it, or are silent. If all refuse its connections, as with
          # a network policy that rejects packets, it takes itself for the first, and is ready. Add -members=2 to rule
          # that out. Without it, a pod that has been ready stays so, also in a partition.
          readinessProbe:
            exec:
              command: [swim, ready, -timeout=2s]
            timeoutSeconds: 5
          volumeMounts:
            - name: config
              mountPath: /etc/swim
              readOnly: true
      volumes:
        - name: config
          secret:
            secretName: swim
            defaultMode: 0440
