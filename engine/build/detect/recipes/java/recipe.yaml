name: Java
order: 50
when: '{{.Use "pom.xml" "build.gradle" "build.gradle.kts" "settings.gradle" "settings.gradle.kts"}}'
programs: java
version:
  tool: java
  numbers: 1
  own: [{file: system.properties, match: '^java\.runtime\.version *= *(?:1\.)?(\d+)'}, {file: .java-version, match: '(?:\b1\.)?(\d+)'},
        {file: .sdkmanrc, match: '^java=(\d+)'}]
  ranges:
    - {file: pom.xml, match: '<(?:java\.version|maven\.compiler\.(?:release|target)|release)>(?:1\.)?(\d+)'}
    - {file: build.gradle*, match: '(?:JavaLanguageVersion\.of\(|jvmToolchain\(|sourceCompatibility\W+(?:JavaVersion\.VERSION_)?(?:1[._])?)(\d+)'}
# An old Gradle does not run on a new Java.
preferred-version: |
  {{$gradle := and (not (.Has "pom.xml")) (.Read "gradle/wrapper/gradle-wrapper.properties" | match `gradle-(\d+\.\d+)`)}}
  {{if not $gradle}}{{else if match `^[2-4]\.` $gradle}}8{{else if match `^(?:[56]\.|7\.[0-2]$)` $gradle}}11{{else if match `^(?:7\.|8\.[0-4]$)` $gradle}}17{{end}}
manifest: '{{if .Has "pom.xml"}}{{.Code "pom.xml" "*/pom.xml"}}{{else}}{{.Code "build.gradle*" "*/build.gradle*"}}{{end}}'
ignore: target */target build */build .gradle
example: java -jar target/app.jar
task: '{{if .Part "manifest" | match `task\W+stage\b|register\W+stage\b`}}stage{{else if .Part "script"}}installDist{{else}}assemble{{end}}'
script: '{{and (not (.Has "pom.xml")) (.Part "manifest" | match `^\s*application\b|["'']application["'']|ktor`)}}'
build: |
  {{if .Has "pom.xml"}}mvn --batch-mode --no-transfer-progress -DskipTests
    {{- if .Has "settings.xml"}} --settings settings.xml{{end}}{{if .Part "manifest" | match `<id>production</id>`}} -Pproduction{{end}} package
  {{else if .Has "gradle/wrapper/gradle-wrapper.jar"}}java -cp gradle/wrapper/gradle-wrapper.jar org.gradle.wrapper.GradleWrapperMain --no-daemon {{.Part "task"}}
  {{else}}gradle --no-daemon {{.Part "task"}}
  {{end}}
# The largest archive is the one with the dependencies.
after-build: |
  {{if .Web}}
  {{else if .Part "script"}}RUN ln -s "$(ls -d build/install/*/bin/* */build/install/*/bin/* 2>/dev/null | head -1)" start
  {{else}}RUN ln -s "$(ls -S target/*.[jw]ar */target/*.[jw]ar build/libs/*.[jw]ar */build/libs/*.[jw]ar 2>/dev/null | head -1)" app.jar
  {{end}}
start: |
  {{if .Part "script"}}./start
  {{else if .Part "manifest" | match `(?i)main-?class`}}java $JAVA_OPTS -jar app.jar
  {{end}}
# MariaDB's driver refuses the scheme mysql since its version 3, and MySQL's knows no other.
mariadb-driver: '{{and (.Part "manifest" | match `mariadb-java-client|jdbc-mariadb`) (not (.Part "manifest" | match `mysql-connector|jdbc-mysql`))}}'
# JDBC has its own form of a URL. Of a memory limit, Java would use only a quarter for its heap.
before-start: |
  if [ -n "$DATABASE_URL" ] && [ -z "$JDBC_DATABASE_URL" ]; then
    export JDBC_DATABASE_URL="$(echo "$DATABASE_URL" | sed -E 's|^postgres:|postgresql:|;
    {{- if .Part "mariadb-driver"}} s,^mysql:,mariadb:,;{{end}} s|^(\w+)://([^:]*):([^@]*)@([^?]*)\??|jdbc:\1://\4?user=\2\&password=\3\&|')"
  fi
  if grep -qsxE '[0-9]{1,15}' /sys/fs/cgroup/memory.max /sys/fs/cgroup/memory/memory.limit_in_bytes; then
    export JAVA_TOOL_OPTIONS="-XX:MaxRAMPercentage=70.0 $JAVA_TOOL_OPTIONS"
  fi
