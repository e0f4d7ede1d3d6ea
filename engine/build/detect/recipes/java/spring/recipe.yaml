name: Spring Boot
when: '{{.Part "manifest" | match `org\.springframework\.boot|spring[.-]boot`}}'
script: false
start: java -jar app.jar
environment: ENV SERVER_FORWARD_HEADERS_STRATEGY=framework SERVER_SHUTDOWN=graceful
before-start: |
  {{.Inherited "before-start"}}
  [ -z "$JDBC_DATABASE_URL" ] || export SPRING_DATASOURCE_URL="${SPRING_DATASOURCE_URL:-$JDBC_DATABASE_URL}"
  export SERVER_PORT=$PORT
