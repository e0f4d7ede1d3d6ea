name: NestJS
when: '{{.Uses "@nestjs/core"}}'
# nest start would compile the app again.
start: |
  {{if .Script "start:prod"}}{{.Manager}} run start:prod
  {{else if match `^nest start` (or (.Script "start") "nest start")}}node dist/main
  {{else}}{{.Manager}} start
  {{end}}
# A TypeScript file beside src moves the compiled files one level down.
after-build: RUN if [ ! -e dist/main.js ] && [ -e dist/src/main.js ]; then ln -s src/main.js dist/main.js; fi
