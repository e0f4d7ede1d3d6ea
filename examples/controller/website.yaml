apiVersion: example.com/v1
kind: Website
metadata:
  name: hello
spec:
  image: nginx
  replicas: 2
