apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata:
      labels: {app: web}
      annotations: {prometheus.io/port: "9100", prometheus.io/path: /stats}
    spec:
      containers:
        - name: main
          image: nginx:1.27
          ports: [{containerPort: 80}]
          resources: {requests: {cpu: 200m, memory: 64Mi}}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {selector: {app: web}, ports: [{port: 80}]}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: web}
spec:
  rules:
    - host: web.example.com
      http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}]}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: web}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: web}
  minReplicas: 2
  maxReplicas: 10
  metrics:
    - type: Resource
      resource: {name: cpu, target: {type: Utilization, averageUtilization: 70}}
    - type: ContainerResource
      containerResource: {name: memory, container: main, target: {type: AverageValue, averageValue: 48Mi}}
    - type: Pods
      pods:
        metric: {name: packets-per-second, selector: {matchLabels: {verb: GET}}}
        target: {type: AverageValue, averageValue: 500m}
    - type: Object
      object:
        metric: {name: requests-per-second}
        describedObject: {apiVersion: networking.k8s.io/v1, kind: Ingress, name: web}
        target: {type: Value, value: 10k}
    - type: External
      external:
        metric:
          name: queue_messages_ready
          selector:
            matchLabels: {queue: 'a"b'}
            matchExpressions: [{key: app.kubernetes.io/name, operator: In, values: [x.y, z]}]
        target: {type: AverageValue, averageValue: 30}
  behavior:
    scaleUp: {tolerance: 0.05}
    scaleDown:
      stabilizationWindowSeconds: 0
      selectPolicy: Min
      policies: [{type: Pods, value: 4, periodSeconds: 60}, {type: Percent, value: 10, periodSeconds: 60}]
