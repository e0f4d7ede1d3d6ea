apiVersion: v1
kind: Service
metadata: {name: front}
spec: {selector: {app: front}, ports: [{port: 80}]}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: front}
spec:
  rules:
    - host: front.test
      http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: front, port: {number: 80}}}}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: front}
spec:
  selector: {matchLabels: {app: front}}
  template:
    metadata: {labels: {app: front}}
    spec:
      containers:
        - name: front
          image: localhost/shop:@RELEASE@
          command: [ledger]
          ports: [{containerPort: 80}]
          readinessProbe: {httpGet: {path: /release, port: 80}, periodSeconds: 1}
          env: [{name: STEPPE_FAULTS_SITE_NAME, value: "@SITE@"}, {name: GATE, value: "@GATE@"}]
