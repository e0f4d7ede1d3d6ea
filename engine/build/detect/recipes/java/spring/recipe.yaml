name: Spring Boot
when: '{{.Part "manifest" | match `org\.springframework\.boot|spring[.-]boot`}}'
script: false
start: java $JAVA_OPTS -jar app.jar
environment: ENV SERVER_FORWARD_HEADERS_STRATEGY=framework SERVER_SHUTDOWN=graceful
before-start: |
  {{.Inherited "before-start"}}
  [ -z "$JDBC_DATABASE_URL" ] || export SPRING_DATASOURCE_URL="${SPRING_DATASOURCE_URL:-$JDBC_DATABASE_URL}"
  [ -z "$REDIS_URL" ] || export SPRING_DATA_REDIS_URL="${SPRING_DATA_REDIS_URL:-$REDIS_URL}"
  export SERVER_PORT=$PORT
# JPA connects at the start, unless the app has a database in memory to fall back on.
database: |
  {{$url := .Code "src/main/resources/application.*" | match `^(?:spring\.datasource\.| +)url *[=:] *(.*)`}}
  {{if and (.Part "manifest" | match `starter-data-jpa`) (not (.Part "manifest" | match `h2database|hsqldb|derby|sqlite`))}}
  {{if and (.Part "manifest" | match `org\.postgresql`) (or (not $url) (match `//localhost|//127\.0\.0\.1|DATABASE_URL` $url))}}postgres{{end}}
  {{end}}
