# Services, probes, rollouts and placement.
apiVersion: v1
kind: Service
metadata: {name: front}
spec:
  type: NodePort
  selector: {app: site}
  ports:
    - {name: a, port: 80, targetPort: http, nodePort: 30080}
    - {name: b, port: 81, targetPort: http}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: site}
spec:
  replicas: 3
  strategy: {rollingUpdate: {maxUnavailable: 67%, maxSurge: 0}}
  selector: {matchExpressions: [{key: app, operator: In, values: [site]}]}
  template:
    metadata: {labels: {app: site}}
    spec:
      nodeSelector: {kubernetes.io/os: linux}
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
              - matchExpressions:
                  - {key: kubernetes.io/arch, operator: In, values: [amd64, arm64]}
                  - {key: example.com/pool, operator: NotIn, values: [spot]}
          preferredDuringSchedulingIgnoredDuringExecution:
            - {weight: 30, preference: {matchExpressions: [{key: ssd, operator: Exists}]}}
      topologySpreadConstraints:
        - {maxSkew: 1, topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: ScheduleAnyway, labelSelector: {matchLabels: {app: site}}}
      containers:
        - name: httpd
          image: busybox
          command: [httpd, -f, -p, "8080", -h, /etc]
          ports: [{name: http, containerPort: 8080}]
          lifecycle: {preStop: {exec: {command: [/bin/sh, -c, sleep 1]}}}
          readinessProbe:
            httpGet: {path: hostname, port: http, httpHeaders: [{name: X-Probe, value: "1"}]}
          livenessProbe: {tcpSocket: {port: 8080}, failureThreshold: 2}
          startupProbe: {tcpSocket: {port: 8080}, failureThreshold: 30}
---
apiVersion: v1
kind: Service
metadata: {name: peers}
spec:
  clusterIP: None
  selector: {app: store}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: store}
spec:
  replicas: 2
  serviceName: peers
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: store}}
  template:
    metadata: {labels: {app: store}}
    spec:
      containers:
        - name: httpd
          image: busybox
          command: [sh, -c, hostname -f > /data/index.html; exec httpd -f -h /data]
          ports: [{containerPort: 80}]
          readinessProbe: {exec: {command: [cat, /data/index.html]}, periodSeconds: 1}
          volumeMounts: [{name: data, mountPath: /data}, {name: data, mountPath: /var/log, subPath: logs, readOnly: true}]
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce]}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: store}
spec:
  minAvailable: 50%
  selector: {matchLabels: {app: store}}
