package: main
output: client_gen.go
generate:
  models: true
  client: true
