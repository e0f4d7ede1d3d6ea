name: Quarkus
when: '{{.Part "manifest" | match `io\.quarkus`}}'
script: false
after-build: false
start: java $JAVA_OPTS -jar {{if .Has "pom.xml"}}target{{else}}build{{end}}/quarkus-app/quarkus-run.jar
environment: ENV QUARKUS_HTTP_PROXY_PROXY_ADDRESS_FORWARDING=true QUARKUS_HTTP_PROXY_ALLOW_X_FORWARDED=true
before-start: |
  {{.Inherited "before-start"}}
  [ -z "$JDBC_DATABASE_URL" ] || export QUARKUS_DATASOURCE_JDBC_URL="${QUARKUS_DATASOURCE_JDBC_URL:-$JDBC_DATABASE_URL}"
  export QUARKUS_HTTP_PORT=$PORT
