apiVersion: apps/v1
kind: Deployment
metadata:
  name: worker
spec:
  replicas: 1
  selector:
    matchLabels: {app: worker}
  template:
    metadata:
      labels: {app: worker}
    spec:
      containers:
        - name: busybox
          image: busybox
          command:
            - sh
            - -c
            - |
              while true; do
                echo "redis: $(printf 'PING\r\nQUIT\r\n' | nc -w 2 redis 6379 | head -1)"
                nc -w 2 db 5432 </dev/null && echo "db: reachable"
                sleep 5
              done
