name: Angular
when: '{{and (.Uses "@angular/core") (.Has "angular.json")}}'
start: |
  {{$server := .Value "package.json" "scripts" | match `^serve:ssr:[\w.-]+$`}}
  {{or (.Part "start-script") (and $server (print .Manager " run " $server))}}
output: |
  {{if not (.Part "start")}}
  {{with match `"outputPath"\s*:\s*(?:\{\s*"base"\s*:\s*)?"(.+?)"` (.Read "angular.json") | .Directory}}{{.}}/browser {{.}} {{end}}dist/*/browser dist/*
  {{end}}
before-start: ': ${NG_ALLOWED_HOSTS:=$STEPPE_APP_HOST}; export NG_ALLOWED_HOSTS'
