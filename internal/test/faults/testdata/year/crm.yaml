# What Helm writes for a chart: a record of each release, and the objects.
apiVersion: v1
kind: Secret
type: helm.sh/release.v1
metadata: {name: sh.helm.release.v1.crm.v@RELEASE@, labels: {owner: helm}}
stringData: {release: "@RELEASE@"}
---
apiVersion: v1
kind: Secret
metadata: {name: crm}
stringData: {PASSWORD: secret-of-crm}
---
apiVersion: v1
kind: Service
metadata: {name: crm}
spec: {selector: {app: crm}, ports: [{port: 80}]}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: crm}
spec:
  rules:
    - host: crm.test
      http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: crm, port: {number: 80}}}}]}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: crm}
spec:
  serviceName: crm
  selector: {matchLabels: {app: crm}}
  template:
    metadata: {labels: {app: crm}}
    spec:
      terminationGracePeriodSeconds: 2
      containers:
        - name: crm
          image: localhost/crm:@RELEASE@
          command: [ledger]
          ports: [{containerPort: 80}]
          env: [{name: STEPPE_FAULTS_SITE_NAME, value: "@SITE@"}, {name: GATE, value: "@GATE@"}]
          envFrom: [{secretRef: {name: crm}}]
          volumeMounts: [{name: data, mountPath: /data}, {name: log, mountPath: /log}]
  volumeClaimTemplates:
    - {metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}
    - {metadata: {name: log}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}
