# SPDX-License-Identifier: Apache-2.0
#
# Three daemons with replicated data. Programs connect to evensong:4803. See docs/containers.md.
# The commented lines with the mark "tls" make the daemons talk over TCP with mutual TLS.
apiVersion: v1
kind: Service
metadata:
  name: evensong
spec:
  selector:
    app.kubernetes.io/name: evensong
  ports:
    - {name: clients, port: 4803, targetPort: clients}
    - {name: etcd, port: 2379, targetPort: etcd} # closed until the pods get EVENSONG_ETCD_LISTEN
---
# One name for the addresses of all daemons, and a name for each pod.
apiVersion: v1
kind: Service
metadata:
  name: evensong-peers
spec:
  clusterIP: None
  publishNotReadyAddresses: true # a pod becomes ready only after it has found the others
  selector:
    app.kubernetes.io/name: evensong
  ports:
    - {name: daemons, port: 4803, protocol: UDP, targetPort: daemons}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: evensong
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: evensong
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: evensong
spec:
  replicas: 3
  serviceName: evensong-peers
  podManagementPolicy: Parallel # the first pod cannot become ready alone. Updates still replace one pod at a time
  selector:
    matchLabels:
      app.kubernetes.io/name: evensong
  template:
    metadata:
      labels:
        app.kubernetes.io/name: evensong
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false # their variables would begin with EVENSONG_
      securityContext:
        runAsNonRoot: true
        runAsUser: 4803
        runAsGroup: 4803
        fsGroup: 4803 # lets the daemon write to its volume, and read the Secret
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity: # use requiredDuringSchedulingIgnoredDuringExecution if you have three nodes or more
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    app.kubernetes.io/name: evensong
      containers:
        - name: evensong
          image: evensong:local
          env:
            # Pods with different cluster names ignore each other. If your pods run without a name, read
            # docs/upgrade.md before you apply this.
            - {name: EVENSONG_CLUSTER, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: EVENSONG_ADVERTISE, value: "$(POD_NAME).evensong-peers.$(POD_NAMESPACE).svc"}
            - {name: EVENSONG_JOIN, value: evensong-peers}
            # These pods create the data if no cluster exists. Keep the list when you scale.
            - {name: EVENSONG_FIRST_VOTERS, value: "evensong-0,evensong-1,evensong-2"}
            - {name: EVENSONG_CLUSTER_KEY_FILE, value: /etc/evensong/secret/cluster.key}
            # Programs in other pods need a password for replicated data, and none for groups.
            - {name: EVENSONG_ALLOWED_AUTH, value: "NULL,PWORD"}
            - {name: EVENSONG_ACCESS_PWORD, value: /etc/evensong/secret/passwords}
            - {name: EVENSONG_ADMIN_TOKEN_FILE, value: /etc/evensong/secret/tokens}
            - {name: EVENSONG_ADMIN_LISTEN, value: ":4899"} # for probes, which need no token, and for metrics
            # With this line, etcd's clients in all pods connect to evensong:2379, without credentials.
            #- {name: EVENSONG_ETCD_LISTEN, value: ":2379"}
            #tls - {name: EVENSONG_TRANSPORT, value: tcp}
            #tls - {name: EVENSONG_PEER_CA, value: /etc/evensong/authorities/ca.crt}
            #tls - {name: EVENSONG_PEER_CERTIFICATE, value: /etc/evensong/peers/tls.crt}
            #tls - {name: EVENSONG_PEER_KEY, value: /etc/evensong/peers/tls.key}
            #tls - {name: EVENSONG_PEER_NAME, value: evensong-peers} # the authority must give it to no other program
          ports:
            - {name: clients, containerPort: 4803}
            - {name: daemons, containerPort: 4803, protocol: UDP}
            - {name: admin, containerPort: 4899}
            - {name: etcd, containerPort: 2379}
          startupProbe: # a daemon first reads its data
            httpGet: {path: /livez, port: admin}
            periodSeconds: 2
            timeoutSeconds: 3
            failureThreshold: 300
          livenessProbe:
            httpGet: {path: /livez, port: admin}
            periodSeconds: 10
            timeoutSeconds: 3
          readinessProbe: # with /readyz alone, an update would stop the next pod before this one has the data
            httpGet: {path: "/readyz?data=true&first=false", port: admin}
            periodSeconds: 2
            timeoutSeconds: 3
          resources: # no limit for the processor: a throttled daemon delays all others
            requests: {cpu: 250m, memory: 2Gi}
            limits: {memory: 2Gi} # the data may take a quarter of it
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: state, mountPath: /var/lib/evensong}
            - {name: secret, mountPath: /etc/evensong/secret, readOnly: true}
            #tls - {name: peers, mountPath: /etc/evensong/peers, readOnly: true} # a subPath would miss renewals
            #tls - {name: authorities, mountPath: /etc/evensong/authorities, readOnly: true}
            - {name: run, mountPath: /run/evensong}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: secret
          secret: {secretName: evensong, defaultMode: 288} # 0440
        #tls - name: peers
        #tls   secret: {secretName: evensong-peers, defaultMode: 288} # 0440, which protects the key
        #tls - name: authorities # apart from the certificate, so that a renewal cannot change whom a pod trusts
        #tls   configMap: {name: evensong-authorities}
        - name: run
          emptyDir: {}
        - name: tmp
          emptyDir: {}
  volumeClaimTemplates:
    - metadata:
        name: state
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 8Gi}
